"""Row security, and triggers that fail or come too late: what callers may see does not matter to us, the owner's own rules do, nothing is lost."""

import contextlib
import re

import psycopg2
import pytest

from checks import await_empty_outbox, await_until


def as_owner(db, statement):
    with contextlib.closing(db.connect(autocommit=True, user=db.owner)) as session:
        session.cursor().execute("SET client_min_messages = warning; " + statement)


def await_error(db, words):
    """The plain install has one text for all that a trigger keeps from happening."""
    if db.is_plain:
        pattern = "a trigger on table acemq.outbox has kept" if "trigger" in words else rf"^database: .*\b{words}\b"
    else:
        pattern = f"^table acemq.outbox: {words}"
    await_until(lambda: re.search(pattern, db.status()["last_error"] or ""), 20, db.status)


def test_row_security_does_not_concern_callers(db, queue):
    """Policies that let nobody see or add a row are for those who come to the table themselves, not through us."""
    db.sql("CREATE ROLE fenced_in LOGIN")
    try:
        for duty in ("producer", "operator", "stores"):
            db.sql("SELECT acemq.grant_access('fenced_in', %s)", (duty,))
        for table in ("outbox", "idempotency", "schema_registry", "claim_check"):
            db.sql(f"ALTER TABLE acemq.{table} ENABLE ROW LEVEL SECURITY;"
                   f" CREATE POLICY p ON acemq.{table} USING (false) WITH CHECK (false)")
        with contextlib.closing(db.connect(autocommit=True, user="fenced_in")) as session, session.cursor() as cursor:
            cursor.execute("SELECT acemq.outbox_add('orders', 'k', '1'), acemq.schedule_in('1 h', 'orders', 'k', '1', message_id => 'm')")
            assert db.vhost.get(queue).body == b"1"
            cursor.execute("SELECT message_id FROM acemq.outbox_pending WHERE message_id = 'm'")
            assert cursor.fetchall() == [("m",)]
            cursor.execute("SELECT acemq.outbox_cancel('m'), acemq.idempotency_claim('k'), (acemq.schema_register('s', 'avro', '1')).id,"
                           " acemq.claim_check_get(acemq.claim_check_put('\\x01'))")
            cancelled, claim, schema, payload = cursor.fetchone()
            assert (cancelled, claim, schema, bytes(payload)) == (True, "claimed", 1, b"\x01")
            cursor.execute("SELECT acemq.idempotency_claim('k'), (acemq.schema_latest('s')).id")
            assert cursor.fetchone() == ("in_progress", 1)
    finally:
        db.sql("DROP OWNED BY fenced_in; DROP ROLE fenced_in")


def test_a_policy_that_the_owner_has_put_on_himself(given_away, queue):
    """The row that it refuses is refused at the call, and what it lets through is sent."""
    db = given_away
    as_owner(db, "ALTER TABLE acemq.outbox ENABLE ROW LEVEL SECURITY; ALTER TABLE acemq.outbox FORCE ROW LEVEL SECURITY;"
                 " CREATE POLICY p ON acemq.outbox USING (routing_key <> 'secret') WITH CHECK (routing_key <> 'secret')")
    with pytest.raises(psycopg2.errors.InsufficientPrivilege, match="row-level security"):
        db.sql("SELECT acemq.outbox_add('orders', 'secret', '1')")
    db.sql("SELECT acemq.outbox_add('orders', 'k', '2')")
    assert db.vhost.get(queue).body == b"2"
    assert db.value("SELECT acemq.outbox_sweep('10 s')") in (0, 1)


def test_rows_that_a_policy_hides_from_the_owner(given_away, queue):
    """What he could not delete is not sent either, however little else there is to read."""
    db = given_away
    as_owner(db, "ALTER TABLE acemq.outbox ENABLE ROW LEVEL SECURITY; ALTER TABLE acemq.outbox FORCE ROW LEVEL SECURITY;"
                 " CREATE POLICY p ON acemq.outbox USING (routing_key <> 'hidden')")
    for round_trip in (b"1", b"2"):
        db.sql("INSERT INTO acemq.outbox (message_id, exchange, routing_key, body) VALUES (%s, 'orders', 'hidden', '0')",
               (round_trip.decode(),))
        db.sql("SELECT acemq.outbox_add('orders', 'k', %s)", (round_trip.decode(),))
        assert db.vhost.get(queue).body == round_trip
    assert db.vhost.count(queue) == 0


def test_rows_of_a_table_that_inherits(given_away, queue):
    """They are rows of the outbox for every statement, so they are for the relay."""
    db = given_away
    db.sql("CREATE TABLE public.child () INHERITS (acemq.outbox)")
    db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
    assert db.vhost.get(queue).body == b"1"
    db.sql("INSERT INTO public.child (id, message_id, exchange, routing_key, body)"
           " VALUES (nextval(pg_get_serial_sequence('acemq.outbox', 'id')), 'm', 'orders', 'k', '2')")
    db.sql("SELECT acemq.outbox_sweep('10 s')")
    assert db.vhost.get(queue).body == b"2"


@pytest.mark.extension_only("the tables of the plain install cannot be transferred")
def test_an_owner_who_may_not_look_into_the_schema(given_away, queue):
    """Nothing is sent that could not be deleted afterwards."""
    db = given_away
    db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
    assert db.vhost.get(queue).body == b"1"
    db.sql(f"REVOKE USAGE ON SCHEMA acemq FROM {db.owner}")
    db.sql("SELECT acemq.outbox_add('orders', 'k', '2')")
    await_until(lambda: "permission denied for schema acemq" in (db.status()["last_error"] or ""), 20, db.status)
    assert db.vhost.count(queue) == 0
    db.sql(f"GRANT USAGE ON SCHEMA acemq TO {db.owner}")
    assert db.vhost.get(queue).body == b"2"


def test_a_trigger_that_changes_settings(given_away, queue):
    """They are those of the worker's session, in which they would stay."""
    db = given_away
    db.sql("CREATE FUNCTION public.set_some() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN"
           " PERFORM set_config('default_transaction_read_only', 'on', false); RETURN OLD; END$$")
    as_owner(db, "CREATE TRIGGER set_some AFTER DELETE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.set_some()")
    for body in (b"1", b"2"):
        db.sql("SELECT acemq.outbox_add('orders', 'k', %s)", (body.decode(),))
        assert db.vhost.get(queue).body == body
        await_empty_outbox(db, 10)


def test_a_deferred_trigger_is_refused_by_the_extension(given_away, queue):
    """It would run at the end of the transaction, with the rights of whoever ends it: of a superuser, say."""
    db = given_away
    db.sql("CREATE FUNCTION public.late() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
    as_owner(db, "CREATE CONSTRAINT TRIGGER late AFTER INSERT ON acemq.outbox DEFERRABLE INITIALLY DEFERRED"
                 " FOR EACH ROW EXECUTE FUNCTION public.late()")
    if db.is_plain:
        db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
        assert db.vhost.get(queue).body == b"1"
        return
    with pytest.raises(psycopg2.errors.InsufficientPrivilege, match="security-restricted"):
        db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
    assert db.value("SELECT count(*) FROM acemq.outbox") == 0


@pytest.mark.long_only
@pytest.mark.parametrize("body, words", (("RAISE EXCEPTION ''no'';", "no"),
                                         ("RAISE EXCEPTION ''no'' USING ERRCODE = ''internal_error'';", "no"),
                                         ("RAISE EXCEPTION ''no'' USING ERRCODE = ''undefined_file'';", "no"),
                                         ("RETURN NULL;", "a trigger has kept the published row")))
def test_a_trigger_that_fails(given_away, queue, body, words):
    """The relay cannot take the row away: it says so, waits until the owner has mended it, and sends nothing twice."""
    db = given_away
    db.sql(f"CREATE FUNCTION public.fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {body} END'")
    as_owner(db, "CREATE TRIGGER fail BEFORE DELETE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.fail()")
    mark = db.cluster.log_mark()
    ids = {db.value("SELECT acemq.outbox_add('orders', 'k', '1')")}
    await_error(db, words)
    logged = "ERROR:" if db.is_plain else f"can neither be read nor removed: {words}"
    await_until(lambda: db.cluster.log_since(mark).count(logged) >= 2, 20, "it has met it again")
    ids.add(db.value("SELECT acemq.outbox_add('orders', 'k', '2')"))
    as_owner(db, "DROP TRIGGER fail ON acemq.outbox")
    await_empty_outbox(db)
    messages = [message.properties.message_id for message in db.vhost.drain(queue)]
    assert set(messages) == ids and len(messages) == 2
    assert "terminating any other active server processes" not in db.cluster.log_since(mark)
    assert "acemq worker  ERROR" not in db.cluster.log_since(mark)


def test_a_trigger_that_swallows(given_away):
    """What a call was to remove or to change is not said to be removed or changed."""
    db = given_away
    db.sql(f"ALTER TABLE acemq.identity OWNER TO {db.owner}")  # where relaying is paused
    db.sql("SELECT acemq.relay_pause()")
    cancel, first, second = (db.value("SELECT acemq.outbox_add('nowhere', 'k', '1')") for _ in range(3))
    claimed = [number for (number,) in db.claim("SELECT id FROM acemq.outbox_claim(2, '1 h', 'me') ORDER BY id")]
    db.sql("CREATE FUNCTION public.swallow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
    as_owner(db, "CREATE TRIGGER swallow BEFORE UPDATE OR DELETE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.swallow()")
    pending = db.status()["pending"]
    for call in (f"acemq.outbox_cancel('{second}')", f"acemq.outbox_mark_published({claimed[0]}, 'me')",
                 f"acemq.outbox_mark_failed({claimed[0]}, 'no', 'me')"):
        if db.is_plain and "cancel" in call:
            assert db.value(f"SELECT {call}") is False
            continue
        with pytest.raises(psycopg2.errors.TriggeredDataChangeViolation):
            db.sql(f"SELECT {call}")
    assert db.status()["pending"] == pending == 3
    as_owner(db, "DROP TRIGGER swallow ON acemq.outbox")
    assert db.value(f"SELECT acemq.outbox_cancel('{second}')") is True
    assert {cancel, first} == {one for (one,) in db.sql("SELECT message_id FROM acemq.outbox_pending")}


def test_a_trigger_that_swallows_an_attempt(given_away):
    """Without the attempt written down it would be tried again and again, at once and for ever."""
    db = given_away
    db.sql("CREATE FUNCTION public.swallow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'")
    as_owner(db, "CREATE TRIGGER swallow BEFORE UPDATE ON acemq.outbox FOR EACH ROW WHEN (NEW.attempts > 0)"
                 " EXECUTE FUNCTION public.swallow()")
    db.sql("SELECT acemq.outbox_add('nowhere', 'k', '1')")
    await_error(db, "a trigger has kept the failed attempt")
    as_owner(db, "DROP TRIGGER swallow ON acemq.outbox")
    await_until(lambda: db.value("SELECT max(attempts) >= 1 FROM acemq.outbox"), 60, "the attempt is written down")
