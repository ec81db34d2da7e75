"""G15 to G18: random histories of the stores agree with store_model.py, and scheduled messages keep their word."""

import dataclasses
import random
import re
import time

import psycopg2
import pytest

import processes
from checks import await_empty_outbox, await_until
from cluster import fetch
from managed import installed_database
from store_model import Model, WrongAnswer

pytestmark = pytest.mark.both_installs

LEVELS = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
STEPS = 2400
EVENTS = {"claimed", "duplicate", "in_progress", "takeover", "confirm True", "confirm False", "forget", "purge",
          "known schema", "schema rolled back", "undone by a savepoint", "killed with changes",
          "result", "another request", "unfinished request", "late finish", "stated version", "version conflict",
          "freed request"}

# A function, and a statement that is planted before its real work.
FAULTS = {
    "a second holder": ("idempotency_claim", "DELETE FROM acemq.idempotency WHERE ctid IN (SELECT ctid FROM"
                        " acemq.idempotency WHERE message_id = key AND claimed_by <> owner FOR UPDATE SKIP LOCKED)"),
    "a short retention": ("idempotency_confirm", "retention := '1 ms'"),
    "anybody forgets": ("idempotency_forget",
                        "owner := (SELECT claimed_by FROM acemq.idempotency WHERE message_id = key)"),
    "an eager purge": ("idempotency_purge", "DELETE FROM acemq.idempotency WHERE ctid IN (SELECT ctid FROM"
                       " acemq.idempotency WHERE expires_at > now() + '1 min' FOR UPDATE SKIP LOCKED)"),
    "anybody's result": ("idempotency_finish", "owner := coalesce((SELECT claimed_by FROM acemq.idempotency"
                         " WHERE message_id = key), owner)"),
    "a trimmed result": ("idempotency_finish", "result := ltrim(result)"),
    "changed bytes": ("schema_register", "definition := rtrim(definition)"),
    "ids from a sequence": ("schema_register", "UPDATE acemq.schema_registry_seq SET last_id = nextval('ids') - 1"
                            " WHERE NOT EXISTS (SELECT FROM acemq.schema_versions($1) v WHERE v.definition = $3)"),
}


@pytest.fixture
def stores(install_cluster, install):
    """A template database gets no worker, which would purge behind the model's back."""
    with installed_database(install_cluster, "model", install) as db:
        if not db.is_plain:
            db.relay_pid()  # a worker that is still starting could not be ended
        db.sql("ALTER DATABASE model IS_TEMPLATE true")
        try:
            await_until(lambda: not db.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                                           " WHERE datname = 'model' AND backend_type = 'acemq worker'"), 60)
            yield db
        finally:
            db.sql("ALTER DATABASE model IS_TEMPLATE false")


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long_only) for seed in range(1, 6))])
@pytest.mark.parametrize("level", [pytest.param(LEVELS[0], marks=pytest.mark.quick),
                                   *(pytest.param(level, marks=pytest.mark.long_only) for level in LEVELS[1:])])
@pytest.mark.sampled
def test_the_stores_agree_with_the_model(stores, level, seed):
    model = Model(stores, level, f"{level} {seed}")
    for _ in range(5):
        model.run(STEPS)
        if set(+model.seen) == EVENTS:
            break
    assert set(+model.seen) == EVENTS


@pytest.mark.long_only
def test_the_history_goes_on_after_a_restore_and_a_truncate(stores):
    model = Model(stores, LEVELS[0], "restore")
    await_until(lambda: model.run(20) or any(row and row.request and row.request.result
                                             for row in model.committed.keys.values()), 60, interval=0)
    model.close()
    cluster = stores.cluster
    login = "-h", cluster.sockets, "-p", str(cluster.port), "-U", "postgres"
    dump = f"{processes.new_dir('dump', cluster.user)}/dump"
    cluster.run("pg_dump", *login, "-Fc", "-f", dump, stores.name)
    cluster.run("pg_restore", *login, "--clean", "--exit-on-error", "-d", stores.name, dump)
    for _ in range(3):
        model.reopen()
        model.run(200)
        model.close()
        stores.sql("TRUNCATE acemq.idempotency")
        model.committed = dataclasses.replace(model.committed, keys={})


def plant(db, function, statement):
    ((signature, arguments, names, result),) = db.sql(
        "SELECT oid::regprocedure, pg_get_function_arguments(oid), proargnames, prorettype::regtype FROM pg_proc"
        " WHERE proname = %s AND 'uuid'::regtype <> ALL (proargtypes)", (function,))
    db.sql(f"""CREATE SEQUENCE ids;
               ALTER FUNCTION {signature} RENAME TO original;
               CREATE FUNCTION acemq.{function}({arguments}) RETURNS {result} LANGUAGE plpgsql
               AS $$ BEGIN {statement}; RETURN acemq.original({", ".join(names or [])}); END $$""")


@pytest.mark.long_only
@pytest.mark.both_installs(long=True)
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.sampled
def test_the_model_finds_a_planted_fault(stores, fault):
    plant(stores, *FAULTS[fault])
    model = Model(stores, LEVELS[0], f"{LEVELS[0]} 0")
    with pytest.raises(WrongAnswer):
        model.run(STEPS)
    assert not re.search(r"-> \d\w{4}$", model.history[-1]), "the planted statement itself has failed"


@pytest.mark.quick
def test_a_scheduled_message_is_never_early_and_a_cancelled_one_never_arrives(db):
    """The cancels come before, at and after the due times.  Some are undone, so their messages must still arrive."""
    rng, session = random.Random(0), db.connect(autocommit=True)
    db.vhost.declare("q")
    db.await_state("idle", timeout=60)
    due, cancelled = {}, set()
    clock_offset = time.time() - time.monotonic()
    with db.vhost.collect("q") as consumer:
        for name in map(str, range(150)):
            delay = rng.choice([0, 0.002, 0.02, 0.1, 0.5])
            due[name] = time.time() + delay
            db.sql("SELECT acemq.schedule_in(%s * interval '1 s', '', 'q', '1', message_id => %s)", (delay, name))
            victim, ending = rng.choice(list(due)[-10:]), rng.choice(["SELECT", "SELECT", "ROLLBACK TO s", "ROLLBACK"])
            try:
                fetch(session, f"BEGIN ISOLATION LEVEL {rng.choice(LEVELS)}; SAVEPOINT s")
                ((is_cancelled,),) = fetch(session, "SELECT acemq.outbox_cancel(%s)", (victim,))
                fetch(session, f"SELECT pg_sleep({rng.choice([0, 0.01])}); {ending}; COMMIT")
            except psycopg2.errors.SerializationFailure:
                fetch(session, "ROLLBACK")
                continue
            if is_cancelled and ending == "SELECT":
                cancelled.add(victim)
        await_empty_outbox(db)
        db.sql("SELECT acemq.outbox_add('', 'q', '1', message_id => 'last')")
        await_until(lambda: consumer.wait(1)[-1].properties.message_id == "last", 60, "all has arrived")
        arrived = [(m.properties.message_id, m.wall_time) for m in consumer.wait(1)
                   if m.properties.message_id != "last"]
    assert cancelled and {name for name, _ in arrived} == set(due) - cancelled
    early = {name: due[name] - at for name, at in arrived if at < due[name]}
    clock_step = time.time() - time.monotonic() - clock_offset
    assert not early, f"seconds early: {early}; meanwhile the server's clock was moved by {clock_step:.4f} s"
