"""The worker and acemq-relay delete the saga runs, dead letters and claim checks whose retention has passed."""

import json
import pathlib
import random

import pytest

import processes
from checks import await_empty_outbox, await_until
from cluster import fetch
from consuming import WAIT, call, handler, role

DEAD_LETTERS = """
INSERT INTO acemq.dead_letter (failed_at, attempts, consumer_id, consumer, run_as, queue, kind,
                               claim, headers, properties, body)
SELECT now() - %(age)s::interval, 1, gen_random_uuid(), 'c', 'postgres', 'q', 'parked',
       %(claim)s || n, '{}', '', %(body)s
FROM generate_series(1, %(count)s) n"""
RUNS = """
INSERT INTO acemq.saga_run (id, started_at, finished_at, waits_until, version, name, state, data)
SELECT gen_random_uuid(), '2000-01-01', now() - %s::interval, 'infinity', 1, 's', %s, '{}'
FROM generate_series(1, %s)"""
PAYLOADS = "INSERT INTO acemq.claim_check SELECT %s || n, '1', now() - %s::interval FROM generate_series(1, %s) n"
REFERRING = r"""
INSERT INTO acemq.outbox (exchange, routing_key, body, not_before, retired_at, published_at)
SELECT '', 'q', '\xac0101' || convert_to(%s || n, 'UTF8'), now() + '1 year', %s, %s FROM generate_series(1, %s) n"""


def add_dead_letters(db, age, count, claim=None, body=b""):
    db.sql(DEAD_LETTERS, {"age": age, "count": count, "claim": claim, "body": body})


def set_retention(db, **retentions):
    for kind, retention in retentions.items():
        db.sql(f"UPDATE acemq.settings SET {kind}_retention = %s" if db.is_plain else
               f"ALTER DATABASE {db.name} SET acemq.{kind}_retention = %s", (retention,))
    db.close()


def payloads(db):
    """How many there are of each kind."""
    return dict(db.sql("SELECT rtrim(key, '0123456789'), count(*) FROM acemq.claim_check GROUP BY 1"))


@pytest.mark.long_only
@pytest.mark.both_installs
def test_expired_rows_go_while_paused_and_needed_ones_stay(db):
    db.sql("SELECT acemq.relay_pause()")
    add_dead_letters(db, "25 h", 1200)
    add_dead_letters(db, "23 h", 1100, claim="dead")
    for kind, age, count in [("unused", "25 h", 1200), ("young", "23 h", 3), ("dead", "1 year", 1100),
                             ("waiting", "1 year", 1100), ("retired", "1 year", 3), ("sent", "1 year", 3)]:
        db.sql(PAYLOADS, (kind, age, count))
    db.sql(REFERRING, ("waiting", None, None, 1100))
    db.sql(REFERRING, ("retired", "now", None, 3))
    db.sql(REFERRING, ("sent", None, "infinity", 3))
    for run in [("25 h", "complete", 1200), ("25 h", "compensated", 1), ("23 h", "complete", 1),
                ("25 h", "unresolved", 1), (None, "running", 1), (None, "compensating", 1)]:
        db.sql(RUNS, run)
    set_retention(db, dead_letter="1d", claim_check="1d", **({} if db.is_plain else {"saga": "1d"}))
    db.sql("INSERT INTO acemq.idempotency VALUES ('expired', 'CONFIRMED', NULL, now(), now())")
    db.sql("SELECT acemq.idempotency_claim('held', '10 min'), acemq.idempotency_confirm('done', '10 min')")
    db.restart_worker(WAIT)

    def left():
        tables = "dead_letter", "saga_run", "idempotency"
        return [payloads(db), *(db.value(f"SELECT count(*) FROM acemq.{table}") for table in tables)]

    expected = [{"young": 3, "dead": 1100, "waiting": 1100, "retired": 3}, 1100, 1205 if db.is_plain else 4, 2]
    await_until(lambda: left() == expected, WAIT, left, 0.1)
    assert sorted(db.sql("SELECT message_id FROM acemq.idempotency")) == [("done",), ("held",)]
    assert db.is_plain or sorted(db.sql("SELECT state FROM acemq.saga_run")) == [
        ("compensating",), ("complete",), ("running",), ("unresolved",)]
    # The time for which a payload was needed is not its age.
    assert db.sql("SELECT DISTINCT rtrim(key, '0123456789') FROM acemq.claim_check"
                  " WHERE created_at < now() - interval '1 h'") == [("young",)]


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("outbox_retention", ["0", pytest.param("1h", marks=pytest.mark.long_only)])
def test_the_age_of_a_payload_counts_from_when_its_message_was_sent(db, outbox_retention):
    """The relay was down for two days, so no purge has seen these messages.  Now it is restarted again and again."""
    db.vhost.declare("q")
    db.sql("SELECT acemq.consumer_create('c', 'q', %s), acemq.consumer_pause('c')", (handler(db),))
    set_retention(db, claim_check="1d", outbox=outbox_retention)
    db.restart_worker(WAIT)
    outage = db.connect()
    for kind, count in [("sent", 4000), ("retried", 100), ("unused", 1200)]:
        fetch(outage, PAYLOADS, (kind, "2 days", count))
    fetch(outage, r"""SELECT acemq.outbox_add('', 'q', '\xac0101' || convert_to(key, 'UTF8'))
                      FROM acemq.claim_check WHERE key ~ '^sent'""")
    fetch(outage, DEAD_LETTERS, {"age": "2 days", "count": 100, "claim": "retried", "body": b""})
    fetch(outage, r"""UPDATE acemq.dead_letter
                      SET properties = '\x0000', body = '\xac0101' || convert_to(claim, 'UTF8');
                      SELECT acemq.dead_letter_retry(id) FROM acemq.dead_letter""")
    outage.commit()
    unsent = "SELECT count(*) FROM acemq.outbox WHERE published_at IS NULL"
    await_until(lambda: db.value(unsent) < 3000, WAIT)

    def is_over():
        db.restart_worker(WAIT)
        left = db.value(unsent)
        await_until(lambda: db.value(unsent) < max(left, 1), WAIT, "this relay has sent something")
        return "unused" not in payloads(db) and not db.value(unsent)

    await_until(is_over, 2 * WAIT, lambda: payloads(db), 0.3)
    assert payloads(db) == {"sent": 4000, "retried": 100}
    assert db.sql("SELECT key FROM acemq.claim_check WHERE created_at < now() - interval '1 h'") == []


@pytest.mark.extension_only("only the extension's tables can have another owner than its functions")
def test_the_worker_resets_the_age_in_tables_of_another_owner(db):
    """Whose triggers do not get the worker's privileges."""
    db.vhost.declare("q")
    set_retention(db, claim_check="1d")
    with role(db) as owner:
        db.sql(f"""GRANT USAGE ON SCHEMA acemq TO {owner};
                   ALTER TABLE acemq.outbox OWNER TO {owner}; ALTER TABLE acemq.claim_check OWNER TO {owner};
                   CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
                   AS 'BEGIN NEW.payload := convert_to(current_user, ''UTF8''); RETURN NEW; END';
                   CREATE TRIGGER note BEFORE UPDATE ON acemq.claim_check FOR EACH ROW EXECUTE FUNCTION note()""")
        db.restart_worker(WAIT)
        db.sql(PAYLOADS + r"; SELECT acemq.outbox_add('', 'q', '\xac0101'::bytea || 'sent1')", ("sent", "2 days", 1))
        db.sql("SELECT acemq.outbox_sweep('60 s')")
        found = db.sql("SELECT convert_from(payload, 'UTF8'), created_at > now() - interval '1 h'"
                       " FROM acemq.claim_check")
        db.sql(f"REASSIGN OWNED BY {owner} TO postgres")
    assert found == [(owner, True)]


def test_locked_payloads_hold_up_no_message(db):
    db.vhost.declare("q")
    set_retention(db, claim_check="1d")
    db.restart_worker(WAIT)
    for number, lock in enumerate(["LOCK acemq.claim_check", "SELECT FROM acemq.claim_check FOR UPDATE"]):
        body = db.value("SELECT acemq.claim_check_encode('1', 0)")
        locker = db.connect()
        fetch(locker, "UPDATE acemq.claim_check SET created_at = now() - interval '20 h'; COMMIT; BEGIN;" + lock)
        call(db, "outbox_add", "", "q", body)
        await_empty_outbox(db)
        assert db.vhost.count("q") == number + 1
        locker.close()


@pytest.mark.extension_only("it tests the worker's own process")
def test_the_worker_calls_nothing_unless_a_retention_is_set(db):
    db.sql("ALTER FUNCTION acemq._purge_expired RENAME TO missing")
    db.sql("INSERT INTO acemq.idempotency VALUES ('expired', 'CONFIRMED', NULL, now(), now())")
    mark = db.cluster.log_mark()
    db.restart_worker(WAIT)
    await_until(lambda: not db.sql("TABLE acemq.idempotency"), WAIT, "the worker has done its housekeeping")
    assert "_purge_expired" not in db.cluster.log_since(mark)
    db.cluster.configure(acemq__saga_retention="1d")
    try:
        await_until(lambda: "_purge_expired" in db.cluster.log_since(mark), WAIT, "a reload is enough")
    finally:
        db.cluster.configure(acemq__saga_retention=None)


@pytest.fixture
def unserved(module_db, both_installs):
    """A database in which only the test purges, with a retention of one day."""
    module_db.install = both_installs
    return module_db


class Purge:
    """Calls what the worker and the relay call, a batch at a time, in a session of its own."""

    def __init__(self, db):
        db.sql("TRUNCATE acemq.dead_letter, acemq.claim_check; DELETE FROM acemq.outbox")
        self.session, self.places = db.connect(autocommit=True), None
        self.keep("1d", db.install)

    def keep(self, retention, install):
        for kind in "dead_letter", "claim_check":
            fetch(self.session, f"UPDATE acemq.settings SET {kind}_retention = %s" if install == "plain" else
                  f"SET acemq.{kind}_retention = %s", (retention,))

    def step(self):
        places = self.places and json.dumps(self.places)
        ((self.places, more),) = fetch(self.session, "SELECT * FROM acemq._purge_expired(%s)", (places,))
        return more

    def finish(self):
        """The number of batches."""
        return next(count for count in range(1, 100) if not self.step())


@pytest.mark.long_only(except_every=3)
@pytest.mark.parametrize("seed", range(3))
def test_no_needed_payload_is_deleted_while_messages_move(unserved, seed):
    """Between any two batches, dead letters are retried, messages are added, and payloads are locked and released."""
    db, rng, purge = unserved, random.Random(seed), Purge(unserved)
    counts = {"dead": rng.choice([5, 2100]), "waiting": rng.choice([5, 2100]), "unused": 2100}
    for kind, count in counts.items():
        db.sql(PAYLOADS, (kind, "2 days", count))
    add_dead_letters(db, "0", counts["dead"], claim="dead")
    db.sql(REFERRING, ("waiting", None, None, counts["waiting"]))
    locker = db.connect()
    while True:
        locker.rollback()
        fetch(locker, "SELECT FROM acemq.claim_check WHERE key !~ '^unused' AND mod(hashtext(key), 3) = %s FOR UPDATE",
              (rng.randrange(3),))
        db.sql(r"""WITH retried AS (DELETE FROM acemq.dead_letter WHERE mod(id, 10) = %s RETURNING claim),
                        added AS (SELECT key FROM acemq.claim_check WHERE key ~ '^unused' ORDER BY key DESC LIMIT 1)
                   INSERT INTO acemq.outbox (exchange, routing_key, body)
                   SELECT '', 'q', '\xac0101' || convert_to(key, 'UTF8') FROM (TABLE added UNION ALL TABLE retried) k
                   """, (rng.randrange(10),))
        if not purge.step():
            break
    locker.close()
    assert db.sql("SELECT claim FROM acemq.dead_letter UNION SELECT acemq.claim_check_key(body) FROM acemq.outbox"
                  " EXCEPT SELECT key FROM acemq.claim_check") == []
    assert payloads(db)["unused"] < 20


def test_a_relay_of_the_users_resets_the_age_too(unserved):
    db, purge = unserved, Purge(unserved)
    db.sql(PAYLOADS, ("sent", "2 days", 3))
    db.sql(REFERRING + "; UPDATE acemq.outbox SET not_before = NULL", ("sent", None, None, 3))
    if db.install == "extension":
        db.sql(f"ALTER DATABASE {db.name} SET acemq.relay = off")
        db.restart_worker(WAIT)
        fetch(purge.session, "SET acemq.relay = off")
    assert fetch(purge.session, "SELECT acemq.outbox_mark_published(id) FROM acemq.outbox_claim()") == [(True,)] * 3
    purge.finish()
    assert payloads(db) == {"sent": 3}


def test_a_batch_is_limited_in_bytes(unserved):
    purge = Purge(unserved)
    add_dead_letters(unserved, "2 days", 5, body=random.Random(1).randbytes(3_000_000))
    purge.step()
    assert unserved.value("SELECT count(*) FROM acemq.dead_letter") == 2


def test_a_table_that_is_locked_or_refuses_holds_up_no_other(unserved):
    db, purge = unserved, Purge(unserved)
    add_dead_letters(db, "2 days", 1)
    locker = db.connect()
    fetch(locker, "LOCK acemq.claim_check")
    purge.finish()
    locker.close()
    assert db.value("SELECT count(*) FROM acemq.dead_letter") == 0 and not purge.session.notices

    add_dead_letters(db, "2 days", 1)
    db.sql(PAYLOADS, ("unused", "2 days", 1))
    db.sql("CREATE TABLE notes (id bigint REFERENCES acemq.dead_letter DEFERRABLE INITIALLY DEFERRED);"
           "INSERT INTO notes SELECT id FROM acemq.dead_letter")
    purge.finish()
    db.sql("DROP TABLE notes")
    assert payloads(db) == {} and db.value("SELECT count(*) FROM acemq.dead_letter") == 1
    (warning,) = purge.session.notices
    assert "acemq.dead_letter_retention" in warning and "foreign key" in warning


def test_nothing_is_deleted_by_default_or_in_a_copy(unserved):
    db, purge = unserved, Purge(unserved)
    add_dead_letters(db, "20 years", 1)
    db.sql(PAYLOADS, ("unused", "20 years", 1))
    db.sql("INSERT INTO acemq.identity VALUES (1, 1)")
    purge.finish()
    purge.keep(None if db.install == "plain" else "-1", db.install)
    db.sql("DELETE FROM acemq.identity WHERE system_identifier = 1")
    purge.finish()
    assert payloads(db) == {"unused": 1} and db.value("SELECT count(*) FROM acemq.dead_letter") == 1


@pytest.mark.extension_only("the plain install keeps no payloads in a directory")
def test_files_go_with_their_rows(cluster):
    directory = pathlib.Path(processes.make_dir(f"{cluster.directory}/expiring", cluster.user, 0o700))
    with cluster.database("expiring_files", {"acemq.claim_check_directory": directory}) as db:
        db.sql("SELECT acemq.claim_check_put('old'); UPDATE acemq.claim_check SET created_at = '2000-01-01'")
        young = db.value("SELECT acemq.claim_check_put('young')")
        db.sql("SET acemq.claim_check_retention = '1d'; SET acemq.claim_check_directory = ''")
        db.sql("SELECT acemq._purge_expired(NULL)")
        assert db.value("SELECT count(*) FROM acemq.claim_check") == 2
        db.sql("RESET acemq.claim_check_directory; SELECT acemq._purge_expired(NULL)")
        assert db.sql("SELECT key FROM acemq.claim_check") == [(young,)]
        assert [path.name for path in directory.iterdir()] == [young]


@pytest.mark.long_only
def test_messages_are_sent_while_a_million_rows_are_deleted(db):
    db.vhost.declare("q")
    add_dead_letters(db, "2 days", 1_000_000)
    set_retention(db, dead_letter="1d")
    db.restart_worker(WAIT)
    seen = set()
    while first := db.value("SELECT min(id) FROM acemq.dead_letter"):
        seen.add(first)
        db.sql("SELECT acemq.outbox_add('', 'q', '1')")
        db.sql("SELECT acemq.outbox_sweep('60 s')")
    assert len(seen) > 100
