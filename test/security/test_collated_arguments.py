"""Only the bytes of a text argument matter, and not its collation.

PostgreSQL gives the collation of a call's arguments to all text parameters and variables of the function.  The catalog
says which public functions take text.  Each is called with columns of several collations, and must do the same.
"""

import collections
import contextlib
import itertools
import re

import psycopg2
import pytest

from cluster import fetch
from example_calls import EXAMPLES, EXTENSION_STATE, ROWS, STATE, VALUES

pytestmark = pytest.mark.both_installs

# The arguments of a call get the collations of one entry in turn.  The indexes have "C".
COLLATIONS = [["any_case"], ['"en-x-icu"'], ['"POSIX"'], ['"C"'], ["any_case", '"en-x-icu"']]

# any_case ignores a control character, so it takes each of these for the value itself, or for an empty text.
LOOKALIKES = ["upper({}::text)", "{}::text || chr(1)", "chr(1)"]
ARRAY_LOOKALIKES = ["upper({}::text)", "{0} || upper({0}::text)::text[]", "ARRAY[chr(1)]"]

FUNCTIONS = """
SELECT proname, prokind = 'p', json_agg(json_build_array(name, format_type(t.oid, NULL), typcollation <> 0) ORDER BY n)
FROM pg_proc p, unnest(coalesce(proallargtypes, proargtypes::oid[]), proargnames, proargmodes)
                WITH ORDINALITY a (type, name, mode, n)
JOIN pg_type t ON t.oid = type
WHERE pronamespace = 'acemq'::regnamespace AND proname !~ '^_' AND coalesce(mode, 'i') IN ('i', 'b', 'v')
GROUP BY p.oid HAVING bool_or(typcollation <> 0) ORDER BY 1, p.oid
"""

FILL_ROWS = 600
FILL = f"""
CREATE TEMPORARY VIEW fill AS SELECT n, 'fill' || n AS key FROM generate_series(1, {FILL_ROWS}) n;
INSERT INTO acemq.outbox (exchange, routing_key, body, message_id, caller_id, ordering_key, not_before)
SELECT '', 'q', '1', key, true, key, now() + '1 year' FROM fill;
INSERT INTO acemq.idempotency SELECT key, 'CONFIRMED', NULL, now(), now() + '1 day' FROM fill;
INSERT INTO acemq.idempotency_result SELECT key, now(), '' FROM fill;
INSERT INTO acemq.claim_check SELECT key, '1' FROM fill;
INSERT INTO acemq.schema_registry SELECT 1000 + n, key, 1, 'json', '{{}}', n, now() FROM fill;
INSERT INTO acemq.saga_run (id, started_at, finished_at, version, name, key, state, data, correlation_id)
SELECT gen_random_uuid(), now(), now(), 1, 'trip', key, 'complete', '{{}}', key FROM fill;
INSERT INTO acemq.dead_letter (attempts, consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, key,
                               headers, properties, body)
SELECT 1, gen_random_uuid(), 'gone', 'postgres', 'q', 'parked', key, key, key, '{{}}', '', '' FROM fill;
ANALYZE
"""

# The rows and index entries that the session has read, and the rows that it has inserted, updated and deleted.
WORK = """
SELECT sum(pg_stat_get_xact_tuples_returned(oid)), sum(pg_stat_get_xact_tuples_inserted(oid)),
       sum(pg_stat_get_xact_tuples_updated(oid)), sum(pg_stat_get_xact_tuples_deleted(oid))
FROM unnest('{}'::oid[]) oid
"""

UUID_OR_TIME = re.compile(r"\w{8}(-\w{4}){3}-\w{12}|\d{4}-\d\d-\d\d[ T][\d:.]+|\d{16}")


@pytest.fixture
def collated(db):
    """The database `db` with the collation any_case, for which texts that differ only in case are equal."""
    if not db.sql("SELECT 1 FROM pg_collation WHERE collname = 'en-x-icu'"):
        pytest.skip("this server was built without ICU")
    db.sql("CREATE COLLATION any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false)")
    return db


def calls_of(example, parameters, thorough):
    """Dicts of arguments: the example, then with each optional text, and with lookalikes of each text."""
    given = dict(zip((name for name, _, _ in parameters), example))
    texts = {name: to for name, to, is_text in parameters if is_text}
    yield given
    if not thorough and given.keys() & texts.keys():
        return
    for name, to in texts.items():
        is_array = to.endswith("[]")
        value = given.get(name, "ARRAY['x']" if is_array else "'x'")
        if name not in given:
            yield {**given, name: value}
        for lookalike in (ARRAY_LOOKALIKES if is_array else LOOKALIKES) if thorough else []:
            yield {**given, name: lookalike.format(f"({value})::{to}")}


def statement_of(function, is_procedure, parameters, arguments, collations):
    """The arguments of a function are columns, because PostgreSQL refuses a call with two explicit collations."""
    if is_procedure:
        named = [f'"{name}" => ({arguments[name]})::{to}{" COLLATE " + collations[0] if is_text else ""}'
                 for name, to, is_text in parameters if name in arguments]
        return f"CALL acemq.{function}({', '.join(named)})"
    turns = itertools.cycle(collations)
    columns = [f'({arguments[name]})::{to}{" COLLATE " + next(turns) if is_text else ""} AS "{name}"'
               for name, to, is_text in parameters if name in arguments]
    named = ", ".join(f'"{name}" => c."{name}"' for name in arguments)
    return f"SELECT acemq.{function}({named})::text FROM (SELECT {', '.join(columns)} OFFSET 0) c"


def run(session, work, before, statement):
    """Returns the SQLSTATE, all else that the call has said and changed, and how much it has read."""
    try:
        (start,) = fetch(session, f"{before}; {work}")
        session.notices = collections.deque()
        rows = fetch(session, statement)
        read, *changed = (after - earlier for after, earlier in zip(fetch(session, work)[0], start))
        return None, UUID_OR_TIME.sub("", str([rows, list(session.notices), changed])), read
    except psycopg2.Error as error:
        return error.pgcode, UUID_OR_TIME.sub("", error.diag.message_primary), 0
    finally:
        session.rollback()


@pytest.mark.long_only
@pytest.mark.usefixtures("collated")
def test_every_function_does_the_same_with_each_collation(db, slow_steps):
    db.configure(relay="off", outbox_retention="1d")
    db.vhost.declare("real.dlq")
    # The functions for tests refuse a database in which acemq-relay has been seen.
    db.sql(STATE + ("DELETE FROM acemq.relays;" if db.is_plain else EXTENSION_STATE) + ROWS)
    values = {name: db.value(f"SELECT quote_literal(({query}))") for name, query in VALUES.items()}
    db.sql(FILL)
    work = WORK.format(db.value("SELECT array_agg(oid)::text FROM pg_class WHERE relnamespace = 'acemq'::regnamespace"))

    tried, wrong = COLLATIONS if slow_steps else COLLATIONS[:1], {}
    with contextlib.closing(db.connect()) as session:
        for function, is_procedure, parameters in db.sql(FUNCTIONS):
            example = EXAMPLES[function]
            given = [argument.format(**values) for argument in example.arguments]
            for n, arguments in enumerate(calls_of(given, parameters, slow_steps)):
                statements = [statement_of(function, is_procedure, parameters, arguments, collations)
                              for collations in [['"default"'], *tried]]
                usual, *others = [run(session, work, example.before, statement) for statement in statements]
                assert n > 0 or usual[0] == example.error or "needs the acemq extension" in usual[1], (function, usual)
                for collations, other in zip(tried, others):
                    if other[:2] != usual[:2] or other[2] > usual[2] + FILL_ROWS // 2:
                        wrong.setdefault(function, (arguments, collations, usual, other))
    assert not wrong, "\n".join(map(str, wrong.items()))


@pytest.fixture
def users(collated):
    """Two rows whose `email` differs only in case."""
    collated.configure(relay="off")
    collated.sql("""CREATE TABLE users (n integer, email varchar(50) COLLATE any_case, name text COLLATE "en-x-icu");
                    INSERT INTO users VALUES (1, 'ann@example.org', 'Ann'), (2, 'ANN@example.org', 'Ann')""")
    return collated


def for_each_user(db, expression):
    return [value for (value,) in db.sql(f"SELECT {expression} FROM (TABLE users ORDER BY n) u")]


def test_keys_and_owners_that_differ_in_case_stay_different(users):
    assert for_each_user(users, "acemq.idempotency_claim('welcome:' || name)") == ["claimed", "in_progress"]
    assert for_each_user(users, "acemq.idempotency_begin(email, email)::text") == ["(claimed,)"] * 2
    assert for_each_user(users, "acemq.idempotency_finish(email, email)") == [True, True]
    assert for_each_user(users, "(acemq.idempotency_begin(email, email)).result") == for_each_user(users, "email")
    users.sql("SELECT acemq.idempotency_begin(k, '', owner => 'ANN@example.org') FROM unnest('{a, b, c}'::text[]) k")
    assert users.sql("""SELECT acemq.idempotency_forget('a', email), acemq.idempotency_confirm('b', owner => email),
                               acemq.idempotency_finish('c', 'result', owner => email)
                        FROM users WHERE n = 1""") == [(False, False, False)]


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("add", [
    "SELECT acemq.outbox_add('', 'q', '1', message_id => email, ordering_key => email) FROM users ORDER BY n",
    "SELECT acemq.outbox_add('', name, '1', message_id => email, ordering_key => email) FROM users ORDER BY n",
    "SELECT acemq.outbox_add_many('', 'q', '{1, 1}', message_ids => emails, ordering_keys => emails)"
    " FROM (SELECT array_agg(email ORDER BY n) AS emails FROM users) u",
], ids=["one collation", "two collations", "many"])
def test_ids_and_ordering_keys_that_differ_in_case_stay_different(users, add):
    users.sql(f"{add}; {add}")
    stored = "SELECT message_id, ordering_key FROM acemq.outbox ORDER BY id"
    assert users.sql(stored) == [("ann@example.org",) * 2, ("ANN@example.org",) * 2]
    assert users.value("SELECT acemq.outbox_cancel(email) FROM users WHERE n = 1")
    assert users.sql(stored) == [("ANN@example.org",) * 2]


@pytest.mark.long_only(except_every=2)
@pytest.mark.parametrize("note", ["short", "long" * 1200], ids=["small row", "large row"])
def test_a_trigger_sends_the_same_for_each_collation(users, note):
    """The plain install renders a large row in another way."""
    sent = []
    for collation in '"default"', '"en-x-icu"', "any_case":
        users.sql(f"""
            CREATE TABLE t (email text COLLATE {collation} PRIMARY KEY, secret text COLLATE any_case,
                            note text COLLATE "en-x-icu");
            ALTER TABLE t ALTER note SET STORAGE PLAIN;
            CREATE TRIGGER t AFTER INSERT OR UPDATE OR DELETE ON t
            FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('x', '', 'secret');
            INSERT INTO t VALUES ('ann', 's', %s);
            UPDATE t SET email = 'ANN'; UPDATE t SET note = upper(note); DELETE FROM t; DROP TABLE t""", (note,))
        lanes, events = zip(*users.sql("""
            WITH gone AS (DELETE FROM acemq.outbox RETURNING *)
            SELECT ordering_key, convert_from(body, 'UTF8')::jsonb - 'ts_ms' FROM gone ORDER BY id"""))
        sent.append(events)
        assert lanes == (lanes[0],) * 2 + (lanes[2],) * 3
        # The extension also keeps the order between two keys that the table takes for the same.
        assert (lanes[0] == lanes[2]) == (collation == "any_case" and not users.is_plain)
    assert [event["op"] for event in sent[0]] == ["c", "d", "c", "u", "d"]
    assert sent[1] == sent[0] and sent[2] == sent[0]
