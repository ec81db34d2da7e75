"""After a migration, a handler does what it would do in a new session.

migration_cases.py has the functions and migrations.  No result is listed: a new session of the same role is the oracle.
Each migration is compared on its own, because one that is noticed would hide another that is not.
"""

import concurrent.futures
import contextlib
import itertools
import random
import threading

import pika
import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT
from handler_cases import Role
from handler_hosts import DIRECT, EXTENSION, SESSION_POOL, TRANSACTION_POOL, PooledHost
from migration_cases import (MIGRATIONS, OBJECTS, ROUND_TRIPS, ROUTINE, ROUTINE_OBJECTS, TRIGGER, TYPES, USES,
                             WITH_EXPRESSION, WITH_PARTITIONS)

# One call tries all uses, and undoes what they write.  It keeps their errors, so acemq never learns of one.
HANDLER = """
    CREATE OR REPLACE FUNCTION app.try_uses() RETURNS jsonb LANGUAGE plpgsql AS $$
    DECLARE
        results text[];
        result text;
    BEGIN
        FOR n IN 0..{last} LOOP
            BEGIN
                EXECUTE format('SELECT app.use_%s()', n) INTO result;
                RAISE SQLSTATE 'UNDO0';
            EXCEPTION WHEN OTHERS THEN
                results[n] := CASE SQLSTATE WHEN 'UNDO0' THEN result ELSE 'error ' || SQLSTATE END;
            END;
        END LOOP;
        RETURN to_jsonb(results);
    END $$;
    CREATE OR REPLACE FUNCTION app.use_types(m acemq.message) RETURNS void LANGUAGE sql AS $$
        INSERT INTO app.effects VALUES (m.id, m.attempt, jsonb_build_array(
            pg_backend_pid(), CASE WHEN m.payload -> 'uses' = 'true' THEN app.try_uses() END))
    $$"""

_numbers = itertools.count(1)


class Shop:
    """A consumer on one host, whose handler has these uses."""

    def __init__(self, host, uses):
        self.host, self.db, self.uses = host, host.db, uses
        self.role = Role(f"twin_shop{next(_numbers)}", attributes="SUPERUSER")
        host.add_roles([self.role])
        for (function,) in self.db.sql("SELECT oid::regprocedure FROM pg_proc WHERE proname ~ '^use_[0-9]'"):
            self.db.sql(f"DROP FUNCTION {function}")
        self.db.sql("SET check_function_bodies = off;" + HANDLER.format(last=len(uses) - 1) + "".join(
            f"; CREATE FUNCTION app.use_{n}() RETURNS text LANGUAGE {language}"
            f" SET search_path = front, shop, pg_catalog AS $f$ {body} $f$" for n, (language, body) in enumerate(uses)))
        host.define(self.role.name, "app.use_types(acemq.message)", self.role)
        host.start()
        host.await_state("consuming")

    def migrate(self, text, type=None, session=None):
        text = text.format(type=type, n=next(_numbers), role=self.role.name, database=self.db.name)
        fetch(session, text) if session else self.db.sql(text)

    def rebuild(self, type, more=""):
        self.db.sql(f"ALTER ROLE {self.role.name} IN DATABASE {self.db.name} RESET ALL;"
                    f"ALTER DATABASE {self.db.name} RESET work_mem")
        for (schema,) in self.db.sql("SELECT nspname FROM pg_namespace WHERE nspname ~ '^(shop|front)'"):
            self.db.sql(f"DROP SCHEMA {schema} CASCADE")
        updates = any("UPDATE" in body for _, body in self.uses)
        self.migrate(f"{OBJECTS}; {TRIGGER if updates else ''} {more}", type)

    def effect_of(self, message_id):
        return self.db.sql("SELECT attempt, state FROM app.effects WHERE id = %s", (message_id,))

    def send(self, uses=True):
        message_id = f"m{next(_numbers)}"
        self.host.publish(self.role.name, [{"id": message_id, "uses": uses}])
        return message_id

    def await_effect(self, message_id):
        """The backend and the results."""
        ((attempt, state),) = await_until(lambda: self.effect_of(message_id), WAIT, lambda: self.db.sql(
            "SELECT state, problem, last_error FROM acemq.consumers"))
        assert attempt == 1
        return state

    def handle(self, uses=True):
        return self.await_effect(self.send(uses))

    def migrate_during_a_call(self, text, type):
        """The relay checks while the migration is not committed.  The call may wait for its locks."""
        with contextlib.closing(self.db.connect()) as migration:
            self.migrate(text, type, migration)
            message_id = self.send()
            waiting = f"SELECT FROM pg_stat_activity WHERE usename = '{self.role.name}' AND wait_event_type = 'Lock'"
            await_until(lambda: self.effect_of(message_id) or self.db.sql(waiting), WAIT)
            migration.commit()
        self.await_effect(message_id)

    def use_the_pool(self):
        """The application calls the functions in backends that handlers get later."""
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(contextlib.closing(self.host.connect(self.role))) for _ in range(2)]
            for client in clients:
                fetch(client, "SELECT app.try_uses()")
            for client in clients:
                client.commit()

    def compare(self):
        """The uses in which the handler differs from a new session."""
        _, seen = self.handle()
        with contextlib.closing(self.db.cluster.connect(self.db.name, user=self.role.name)) as new:
            ((expected,),) = fetch(new, "SELECT app.try_uses()")
        assert sum(str(result).startswith("error") for result in expected) <= (len(self.uses) + 1) / 2
        return [(use, got, wanted) for use, got, wanted in zip(self.uses, seen, expected) if got != wanted]


@pytest.fixture(params=[EXTENSION, DIRECT, TRANSACTION_POOL, pytest.param(SESSION_POOL, marks=pytest.mark.long_only)])
def host(request, hosts):
    return next(host for host in hosts if host.name == request.param)


def try_migrations(shop, rng, names, moment):
    """Make one or two in a row, and return the uses in which the handler then differs from a new session.

    A session first calls the functions at the `moment`: before the migrations, or during or after the first.
    """
    first, *others = rng.sample(TYPES, 3)
    if names[0] in ROUND_TRIPS:
        preparation, there, back = ROUND_TRIPS[names[0]]
        steps = [(there, others[0]), (back, first)]
    elif names[0] in WITH_PARTITIONS:
        preparation, migration = WITH_PARTITIONS[names[0]]
        steps = [(migration, others[0])]
    else:
        preparation, steps = "", [(MIGRATIONS[name], type) for name, type in zip(names, others)]
    shop.rebuild(first, preparation.format(type=others[0]))
    shop.handle(uses=moment == "before")

    (shop.migrate_during_a_call if moment == "during" else shop.migrate)(*steps[0])
    if moment == "after":
        (shop.use_the_pool if isinstance(shop.host, PooledHost) else shop.handle)()
    for step in steps[1:]:
        shop.migrate(*step)
    return shop.compare()


def assert_like_a_new_session(host, rng, uses, plans):
    shop, findings = Shop(host, uses), []
    for names, moment in plans:
        if differences := try_migrations(shop, rng, names, moment):
            findings.append(f"{names}, {moment}: {len(differences)} uses such as {rng.choice(differences)}")
    assert not findings, "\n".join(findings)


@pytest.mark.long_only
def test_some_migrations(host):
    rng = random.Random(69)
    plans = [([name], "before") for name in ("partitioned successor", "overload", "domain earlier in the path")]
    plans += [(["column type"], "during"), (["result type and back"], "after")]
    assert_like_a_new_session(host, rng, rng.sample(USES, 80), plans)


@pytest.mark.long_only
def test_migrations_with_partitions(host):
    uses = [use for use in USES if "item" in use[1] and "UPDATE" not in use[1]]
    assert_like_a_new_session(host, random.Random(5), uses, [([name], "before") for name in WITH_PARTITIONS])


@pytest.mark.long_only
def test_each_migration(host):
    plans = [([name], "before") for name in MIGRATIONS] + [([name], "after") for name in ROUND_TRIPS]
    assert_like_a_new_session(host, random.Random(0), USES, plans)


@pytest.mark.long_only
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.sampled
def test_generated_migrations(host, seed):
    rng = random.Random(seed)
    plans = [(rng.choices(list(MIGRATIONS), k=rng.choice([1, 2, 2])), rng.choice(["before", "during", "after"]))
             for _ in range(20)]
    assert_like_a_new_session(host, rng, rng.sample(USES, [30, 60, 120][seed]), plans)


@pytest.mark.long_only
@pytest.mark.parametrize("body, migration, moment", [
    ("BEGIN RETURN (ROW(1, 0.0149)::item).amount; END", "column type", "before"),
    ("""BEGIN RETURN (jsonb_populate_record(NULL::item, '{"amount": 10.4951}')).amount; END""",
     "partitioned successor", "before"),
    (WITH_EXPRESSION[1].format("(SELECT amount FROM item)"), "column type", "before"),
    (WITH_EXPRESSION[4].format("(SELECT amount FROM item)"), "column type", "before"),
    (WITH_EXPRESSION[2].format("helper(3)"), "result type and back", "after")],
    ids=["row", "populate", "field", "caught", "rolled back"])
@pytest.mark.sampled
def test_a_single_use(host, body, migration, moment):
    """No other function names the table."""
    assert_like_a_new_session(host, random.Random(1), [("plpgsql", body)], 4 * [([migration], moment)])


@contextlib.contextmanager
def steady_traffic(shop):
    """For the shop's consumer and three more, which share its sessions and its checks of the catalogs."""
    others = [f"{shop.role.name}_{n}" for n in range(3)]
    for name in others:
        shop.host.define(name, "app.use_types(acemq.message)", shop.role)
    shop.host.await_state("consuming")
    done = threading.Event()

    def send():
        rng, sent = random.Random(1), 0
        with shop.host.vhost.channel() as channel:
            channel.confirm_delivery()
            while not done.wait(rng.expovariate(150)):
                sent += 1
                channel.basic_publish("", rng.choice([shop.role.name, *others]), "{}", pika.BasicProperties(
                    message_id=f"{shop.role.name}-{sent}", content_type="application/json"))
        return sent

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        try:
            yield
        finally:
            done.set()
    handled = "SELECT count(*) FROM app.effects WHERE starts_with(id, %s) AND attempt = 1"
    await_until(lambda: shop.db.value(handled, (shop.role.name,)) == sending.result() > 0, WAIT)


@pytest.mark.long_only
def test_each_migration_under_steady_traffic(host):
    plans = [([name], "before") for name in (*MIGRATIONS, *WITH_PARTITIONS)]
    plans += [([name], "after") for name in ROUND_TRIPS]
    rng = random.Random(2)
    shop = Shop(host, USES)
    with steady_traffic(shop):
        findings = [(plan, differences[0]) for plan in plans if (differences := try_migrations(shop, rng, *plan))]
    assert not findings


@pytest.mark.long_only
def test_routine_work_ends_no_session(host):
    shop = Shop(host, USES[:10])
    shop.rebuild("integer", ROUTINE_OBJECTS)
    backends = {shop.handle()[0]}
    for statement in ROUTINE:
        shop.db.sql(statement)
        backends.add(shop.handle()[0])
        alive = {pid for (pid,) in shop.db.sql("SELECT pid FROM pg_stat_activity")}
        assert backends <= alive and (len(backends) == 1 or isinstance(host, PooledHost)), statement
