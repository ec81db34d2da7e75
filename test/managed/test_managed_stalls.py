"""What must not stop acemq-relay, and what status and the doctor say when something does."""

import psycopg2
import pytest

from checks import await_until
from cluster import fetch
from either_relay import await_complaint, complaints
from managed import OPERATOR, Relay, create_roles
from proxy import Proxy

SEND = "SELECT acemq.outbox_add('', 'q', '1')"
TRIGGER = """
    CREATE FUNCTION public.meddle() RETURNS trigger LANGUAGE plpgsql
    AS $$ BEGIN RAISE {} 'meddling'; RETURN NULL; END $$;
    CREATE TRIGGER meddle AFTER {} ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.meddle()"""


def await_health(db):
    await_until(lambda: not complaints(db) and db.status()["state"] == "idle", 60,
                lambda: [complaints(db), db.status()], interval=0.2)


def test_warnings_and_open_transactions_stop_nothing(db, vhost):
    vhost.declare("q")
    db.sql(TRIGGER.format("WARNING", "UPDATE OR DELETE"))
    db.sql(SEND)
    vhost.get("q", 30)
    for statement in ("ANALYZE", "COMMENT ON TABLE acemq.identity IS 'mine'", "SELECT acemq.relay_pause()",
                      "UPDATE acemq.settings SET max_attempts = 3", "SELECT acemq.declare_queue('uncommitted')",
                      "LOCK acemq.idempotency", "LOCK acemq.relays"):
        session = db.connect()
        fetch(session, statement)
        db.sql(SEND)
        vhost.get("q", 30)
        session.close()


def test_a_lock_on_a_row_in_flight_holds_only_its_key(plain, vhost, broker):
    vhost.declare("q")
    with Proxy(broker.port) as proxy, Relay(plain, vhost, "--lease=1s",
                                            ACEMQ_URL=vhost.url(password=broker.password, port=proxy.port)):
        confirm = proxy.rule("to_worker", "basic.ack", part=0, action="hold", who="relay")
        plain.sql("SELECT acemq.outbox_add('', 'q', '1', ordering_key => 'a')")
        confirm.wait(60)
        session = plain.connect()
        fetch(session, "SELECT FROM acemq.outbox FOR UPDATE")
        proxy.link("relay").to_worker.resume()
        # Until the relay has read the confirm, it may claim the key's next message and send it after the first.
        await_until(lambda: plain.status()["published"] == 1, 60)
        plain.sql("SELECT acemq.outbox_add('', 'q', '2', ordering_key => 'a'), acemq.outbox_add('', 'q', '3')")
        assert [m.body for m in vhost.drain("q", 2, 30)] == [b"1", b"3"]
        session.rollback()
        plain.sql("SELECT acemq.outbox_sweep('60 s')")
    assert vhost.drain("q")[-1].body == b"2"


def test_cancel_does_not_lock_a_row_in_flight(plain):
    """The relay's report would pass over the row, and the message would be sent twice."""
    message_id = plain.value("SELECT acemq.outbox_add('', 'q', '1')")
    assert len(plain.sql("SELECT FROM acemq.outbox_claim()")) == 1
    last_locker = plain.value("SELECT xmax::text FROM acemq.outbox")
    assert plain.value("SELECT acemq.outbox_cancel(%s)", (message_id,)) is False
    assert plain.value("SELECT xmax::text FROM acemq.outbox") == last_locker


@pytest.mark.long_only
@pytest.mark.parametrize("cause, commits, text", [
    pytest.param("SELECT acemq.outbox_claim()", False, "_claim_lock", id="open claim"),
    pytest.param("LOCK acemq.outbox", False, "AccessExclusiveLock on acemq.outbox", id="table lock",
                 marks=pytest.mark.long_only),
    pytest.param(TRIGGER.format("EXCEPTION", "DELETE"), True, "meddling", id="reports fail",
                 marks=pytest.mark.long_only),
    pytest.param(TRIGGER.format("EXCEPTION", "UPDATE"), True, "meddling", id="claims fail",
                 marks=pytest.mark.long_only)])
def test_what_stops_sending_in_the_database_is_named(plain, vhost, cause, commits, text):
    vhost.declare("q")
    plain.sql("SELECT acemq.schedule_in('100 ms', '', 'q', '1')")
    session = plain.connect(commits)
    fetch(session, cause)
    with Relay(plain, vhost):
        await_complaint(plain, "access to the outbox", text)
        status = plain.status()
        assert status["state"] == "blocked" and text in status["last_error"]
        assert "broker" not in complaints(plain)
        session.close()
        plain.sql("DROP FUNCTION IF EXISTS meddle CASCADE")
        assert vhost.get("q", 60).body == b"1"
        await_health(plain)


@pytest.mark.long_only
def test_a_silent_broker_and_silent_relays_are_named(plain, vhost, broker):
    vhost.declare("q")
    with Proxy(broker.port) as proxy, Relay(plain, vhost, "--lease=1h",
                                            ACEMQ_URL=vhost.url(password=broker.password, port=proxy.port)) as first:
        proxy.rule("to_worker", "basic.ack", part=0, action="hold", who="relay")
        plain.sql("SELECT acemq.outbox_add('', 'q', '1', message_id => 'mine')")
        await_complaint(plain, "confirms", '"mine"')
        with first.frozen():
            await_complaint(plain, "relay", "no relay has reported since")
            assert "no relay has reported" in plain.status()["last_error"]
            with Relay(plain, vhost):
                await_complaint(plain, "access to the outbox", "its lease lasts until")


@pytest.mark.long_only
def test_the_doctor_sees_an_old_transaction_of_another_role(db):
    session = db.connect()
    ((pid,),) = fetch(session, "SELECT pg_backend_pid() FROM pg_current_xact_id()")
    # Without the lock, a heartbeat that has already read the row would write the old time back.
    age = f"""LOCK acemq.relays;
              UPDATE acemq.relays SET transactions = jsonb_build_object(key, now() - interval '6 min')
              FROM jsonb_object_keys((SELECT transactions FROM acemq.relays)) key
              WHERE key LIKE '{pid} %' RETURNING seen_at"""
    assert "old snapshots" not in complaints(db)
    ((aged_at,),) = await_until(lambda: db.sql(age), 60)
    await_until(lambda: db.value("SELECT seen_at FROM acemq.relays") > aged_at, 60)
    assert f"process {pid} " in complaints(db)["old snapshots"]
    session.commit()
    fetch(session, "SELECT pg_current_xact_id()")
    assert "old snapshots" not in complaints(db)


@pytest.mark.extension_only("only the extension has a built-in relay")
def test_an_operator_cannot_answer_for_the_built_in_relay(cluster):
    create_roles(cluster)
    with cluster.database("built_in") as db:
        db.sql(f"SELECT acemq.grant_access('{OPERATOR}', 'operator'), acemq.unbind('q', 'e')")
        revision = db.value("SELECT revision::text FROM acemq.declaration")
        for call in (f"_relay_declared('{{{revision}}}', ARRAY[''], '{{}}')", "_relay_declarations('all')",
                     "_relay_missing('q')"):
            with pytest.raises(psycopg2.Error, match="the relay in the server serves this database"):
                fetch(db.connect(user=OPERATOR), f"SELECT acemq.{call}")
        assert db.sql("SELECT state FROM acemq.topology") == [("pending",)]
