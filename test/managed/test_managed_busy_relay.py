"""What the doctor advises when a relay is silent because one of its calls is slow."""

from checks import await_until
from consuming import WAIT


def test_the_doctor_names_the_slow_call_and_not_a_missing_relay(plain_db):
    db = plain_db
    db.await_state("idle", timeout=WAIT)
    db.sql("""CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN NEW; END';
              CREATE TRIGGER slow BEFORE UPDATE ON acemq.outbox FOR EACH ROW EXECUTE FUNCTION slow();
              SELECT acemq.outbox_add('', 'q', '1')""")
    ((pid,),) = await_until(lambda: db.sql("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
                                           " AND datname = current_database()"), WAIT, "the claim is slow")
    db.sql("UPDATE acemq.relays SET seen_at = seen_at - interval '1 min'")
    ((hint,),) = db.cluster.sql("""SELECT hint FROM acemq.doctor() WHERE "check" = 'relay'""",
                                dbname=db.name, user="plain_relay")
    assert f"process {pid} has not ended" in hint and "Start" not in hint
