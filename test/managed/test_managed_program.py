"""acemq-relay: its commands, what it puts on the wire, and how it stops."""

import json
import signal

import psycopg2
import pytest

from checks import await_empty_outbox, await_until
from cluster import fetch
from managed import OPERATOR, Relay, create_roles, plain_database
from wire import properties_set

pytestmark = pytest.mark.quick

EVERY_KIND = r"""
    SET acemq.origin = 'here';
    SELECT acemq.declare_exchange('e'), acemq.declare_exchange('f', 'fanout'), acemq.bind_exchange('f', 'e', '#'),
           acemq.declare_queue('q', 'classic', arguments => '{"x-max-length": 99}'), acemq.bind('q', 'f'),
           acemq.declare_pipeline('p', '{one,two}'), acemq.bind('q', 'p', 'one');
    SELECT acemq.outbox_add('e', '', '{}', message_id => 'bare');
    SELECT acemq.outbox_add('e', 'k', '\x00ff'::bytea, 'T', '{"s": "é\n\"", "i": -9223372036854775808, "d": 1.0,
        "n": null, "o": {"a": [1, null, true, {}]}, "acemq-reply-to": "mine", "x-acemq-claim": "c"}',
        'full', 'c', 'b', 2, 'a/b', 7, '1 h', 'answers', false, 'key');
    SELECT acemq.outbox_add_raw('e', 'k', '', '{"message_id": "raw", "timestamp": 5, "app_id": "a"}', '{"n": 1}');
    SELECT acemq.pipeline_start('p', '{}', message_id => 'pipeline', headers => '{"n": 1}');
    SELECT acemq.slip_start('[{"routing_key": "q"}, {"routing_key": "next"}]', '{}', message_id => 'slip');
    SELECT acemq.schedule_in('50 ms', 'e', 'k', '1', message_id => 'later');
"""


def wait_for(db, query):
    await_until(lambda: db.value(query), 60, lambda: f"{query}; status is {db.status()}")


def add(db, queue, count, key="NULL"):
    db.sql(f"SELECT count(acemq.outbox_add('', '{queue}', n::text, ordering_key => {key}))"
           f" FROM generate_series(1, {count}) n")


def complaints(db):
    return {name for name, in db.sql('SELECT "check" FROM acemq.doctor() WHERE NOT ok')}


def on_the_wire(database, vhost):
    database.sql(EVERY_KIND)
    await_empty_outbox(database)
    return {m.properties.message_id: (m.exchange, m.routing_key, m.body, properties_set(m.properties), m.kinds,
                                      {**m.headers, "x-acemq-first-seen": 0, "x-acemq-due-at": 0,
                                       "x-acemq-route-id": 0})
            for m in vhost.drain("q")}


@pytest.mark.compares_installs
def test_both_installs_send_what_the_built_in_relay_sends(db, cluster, bare_cluster, vhost, relay_settings):
    from_plain = on_the_wire(db, vhost)
    create_roles(cluster)
    grant = f"SELECT acemq.grant_access('{OPERATOR}', 'operator')"
    with cluster.database("built_in", relay_settings(vhost)) as built_in:
        expected = on_the_wire(built_in, vhost)
        built_in.sql(grant)
        assert "the relay in the server serves this database" in Relay(built_in, vhost).call("check").stderr
    assert len(expected) == 6 and from_plain == expected
    with bare_cluster.database("not_preloaded") as extension:
        extension.sql(grant)
        with Relay(extension, vhost):
            assert on_the_wire(extension, vhost) == expected
        extension.sql(f"ALTER TABLE acemq.outbox OWNER TO {OPERATOR}")
        assert "transferred" in Relay(extension, vhost).call("check").stderr


def test_check_says_what_is_wrong_and_never_shows_a_password(plain, vhost):
    def check(status, text, *arguments, **environment):
        done = Relay(plain, vhost, **environment).call(*arguments or ["check"])
        assert (done.returncode, text in done.stdout + done.stderr) == (status, True), done.stderr
        assert "s3cret" not in done.stderr and vhost.broker.password not in done.stderr

    address = f"127.0.0.1:{plain.cluster.port}/plain"
    check(0, "are fine", ACEMQ_IO_TIMEOUT="10 s", ACEMQ_MAX_IN_FLIGHT_BYTES="1MB")
    check(0, "Usage", "--help")
    check(0, plain.value("TABLE acemq.installation"), "--version")
    check(2, "ACEMQ_URL: it is not set", ACEMQ_URL="")
    check(2, "ACEMQ_URL", ACEMQ_URL=vhost.url(password="s3cret", scheme="http"))
    check(2, "ACEMQ_HEARTBEAT", ACEMQ_HEARTBEAT="soon")
    check(2, "ACEMQ_TLS_VERIFY", ACEMQ_TLS_VERIFY="maybe")
    check(2, "expected one command", "run", f"postgresql://u:s3cret@{address}")
    for login in ("postgresql://u:s3cret%", "postgresql://u:s3cret/", "postgresql+psycopg://u:s3cret"):
        check(2, "invalid database connection string", "check", "-d", f"{login}@{address}")
    check(1, "password authentication failed", "check", "--dbname", f"postgresql://u:s3cret@{address}")
    check(1, "ACCESS_REFUSED", ACEMQ_URL=vhost.url(password="s3cret"))
    check(1, "acemq-relay sql", PGDATABASE="postgres")
    plain.sql("UPDATE acemq.identity SET database = 1")
    check(1, "is a copy")
    plain.sql("CREATE OR REPLACE VIEW acemq.installation AS SELECT text '0.1.0' AS version")
    check(1, "does not fit schema version 0.1.0")
    plain.sql(f"SELECT acemq.revoke_access('{OPERATOR}', 'operator')")
    check(1, "grant_access")
    with Relay(plain, vhost, "--dbname=password=s3cret") as relay:
        relay.await_log("starts")
        with open(f"/proc/{relay.process.pid}/cmdline", encoding="utf-8") as arguments:
            assert "s3cret" not in arguments.read()


def test_open_transactions_are_neither_skipped_nor_waited_for(plain, vhost):
    vhost.declare("q")
    late = plain.connect()
    fetch(late, "SELECT acemq.outbox_add('', 'q', '\"late\"', ordering_key => 'b')")
    add(plain, "q", 2, "'a'")
    cancel = plain.connect()
    assert fetch(cancel, "SELECT acemq.outbox_cancel(message_id) FROM acemq.outbox WHERE body = '1'") == [(True,)]
    plain.sql("SELECT acemq.outbox_add('', 'q', '0')")
    plain.sql("ALTER DATABASE plain SET default_transaction_isolation = serializable")
    with Relay(plain, vhost, "--lease=1s"):
        assert vhost.get("q", 60).body == b"0"
        cancel.rollback()
        assert [m.body for m in vhost.drain("q", 2, 60)] == [b"1", b"2"]
        # Each count takes a heartbeat, with which the relay may move its start in the table.
        for published in range(4, 8):
            add(plain, "q", 1)
            wait_for(plain, f"SELECT published = {published} FROM acemq.status")
        fetch(late, "SELECT acemq.outbox_add('', 'q', '\"later\"', ordering_key => 'b')")
        late.commit()
        assert [json.loads(m.body) for m in vhost.drain("q", 6, 60)][4:] == ["late", "later"]


def test_sigterm_settles_what_is_in_flight_and_the_doctor_misses_the_relay(db, vhost):
    vhost.declare("q")
    await_until(lambda: not complaints(db) and db.status()["state"] == "idle", 60, lambda: complaints(db))
    add(db, "q", 3000, "mod(n, 3)::text")
    await_until(lambda: vhost.count("q"), 60)
    assert db.relay.stop() == 0
    assert db.value("SELECT count(leased_until) FROM acemq.outbox") == 0
    assert db.status()["pending"] + vhost.count("q") == 3000
    assert complaints(db) == {"relay"}
    db.relay.start()
    wait_for(db, "SELECT sum(value) = 3000 FROM acemq.metrics WHERE name = 'acemq.outbox.total'")
    assert vhost.count("q") == 3000
    db.relay.stop(signal.SIGKILL)
    wait_for(db, f"SELECT count(*) = 0 FROM pg_stat_activity WHERE usename = '{OPERATOR}'")
    db.sql("UPDATE acemq.relays SET seen_at = seen_at - interval '2 days'")
    assert complaints(db) == {"relay"}
    db.relay.start()
    wait_for(db, "SELECT count(*) = 1 FROM acemq.relays")
    assert db.status()["published"] == 3000


@pytest.mark.long_only
def test_a_killed_relay_does_not_stand_in_for_its_stopped_successor(db):
    db.await_state("idle", timeout=60)
    db.relay.stop(signal.SIGKILL)
    db.relay.start()
    wait_for(db, "SELECT count(*) = 2 FROM acemq.relays")
    assert db.relay.stop() == 0
    add(db, "q", 1)
    with pytest.raises(psycopg2.Error, match="no relay is running"):
        db.sql("SELECT acemq.outbox_sweep('2.1 s')")


def test_nothing_is_sent_before_a_synchronous_standby_has_it(bare_cluster, vhost):
    waiting = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    vhost.declare("q")
    with plain_database(bare_cluster, "standby") as db:
        db.sql("ALTER DATABASE standby SET synchronous_commit = off; SET synchronous_commit = off;"
               "ALTER DATABASE standby SET client_min_messages = error")
        with Relay(db, vhost) as relay:
            bare_cluster.configure(synchronous_standby_names="absent")
            try:
                db.await_state("idle", timeout=60)
                add(db, "q", 1)
                for _ in range(2):
                    await_until(lambda: db.sql(waiting), 60)
                    relay.await_log("canceling wait for synchronous replication")
                assert vhost.count("q") == 0
            finally:
                bare_cluster.configure(synchronous_standby_names=None)
            assert vhost.get("q", 60).body == b"1"
