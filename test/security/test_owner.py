"""What the owner of the table puts on it runs with the owner's rights, in the worker too."""

import contextlib

import pytest

from checks import await_until
from ownership import TABLES, WHO_RUNS_IT

pytestmark = pytest.mark.extension_only("the tables of the plain install cannot be transferred")


def test_trigger_of_a_plain_owner(db):
    """A trigger of a role without superuser that fires when the relay deletes a row stays that role."""
    queue = db.vhost.declare("events", exchange="orders", binding="#")
    db.sql("CREATE ROLE table_owner")
    try:
        db.sql("CREATE TABLE public.seen (who text)")
        db.sql("GRANT INSERT ON public.seen TO table_owner")
        db.sql("ALTER TABLE acemq.outbox OWNER TO table_owner")
        db.sql("GRANT USAGE ON SCHEMA acemq, public TO table_owner")
        db.sql("CREATE FUNCTION public.note() RETURNS trigger LANGUAGE plpgsql AS"
               " 'BEGIN INSERT INTO public.seen VALUES (current_user); RETURN NULL; END'")
        db.sql("CREATE TRIGGER note AFTER DELETE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.note()")
        db.sql("SELECT acemq.outbox_add('orders', 'k', '1')")
        db.vhost.drain(queue, 1)
        await_until(lambda: db.value("SELECT count(*) FROM public.seen") == 1, 10, "the trigger has fired")
        assert db.value("SELECT who FROM public.seen") == "table_owner"
    finally:
        db.sql("REASSIGN OWNED BY table_owner TO postgres")
        db.sql("DROP OWNED BY table_owner")
        db.sql("DROP ROLE table_owner")


# What the new owner puts on a table, and what a session calls that knew the old one.
CHANGED_HANDS = {
    "an insert": ("CREATE TRIGGER t BEFORE INSERT ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.note_trigger()",
                  "SELECT acemq.outbox_add('orders', 'k', '1', message_id => gen_random_uuid()::text)"),
    "a delete": ("CREATE TRIGGER t BEFORE DELETE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION public.note_trigger()",
                 "SELECT acemq.outbox_cancel('scheduled')"),
    "an index": ("CREATE INDEX ON acemq.identity (public.note('index'))", "SELECT acemq.doctor()"),
}


@pytest.mark.parametrize("what", CHANGED_HANDS)
def test_tables_that_change_hands(db, what):
    """A session in a transaction hears of a new owner only when it takes a lock: the old one's rights are not lent to the new one."""
    put_on, call = CHANGED_HANDS[what]
    db.sql("CREATE ROLE table_owner LOGIN")
    try:
        db.sql("GRANT USAGE ON SCHEMA public TO table_owner; GRANT CREATE ON SCHEMA acemq TO table_owner")
        db.sql("SELECT acemq.grant_access('table_owner', 'producer'), acemq.grant_access('table_owner', 'operator')")
        db.sql("SELECT acemq.schedule_in('1 h', 'orders', 'k', '1', message_id => 'scheduled')")
        db.sql(WHO_RUNS_IT)
        with contextlib.closing(db.connect(autocommit=True, user="table_owner")) as session, session.cursor() as cursor:
            cursor.execute(call.replace("'scheduled'", "'unknown'"))
            cursor.execute("BEGIN")
            for table in TABLES:
                db.sql(f"ALTER TABLE acemq.{table} OWNER TO table_owner")
            with contextlib.closing(db.connect(autocommit=True, user="table_owner")) as other:
                other.cursor().execute(put_on)
            cursor.execute(call)
            cursor.execute("COMMIT")
        assert set(db.sql("SELECT who, problem FROM public.seen")) == {("table_owner", "42501")}
    finally:
        db.sql("REASSIGN OWNED BY table_owner TO postgres; DROP OWNED BY table_owner; DROP ROLE table_owner")
