"""A delivery that succeeds removes the dead letter of one that fails at the same time, at every isolation level."""

import contextlib

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, effects, publish
from dead_rows import consume_to_table, rows
from managed import Relay
from receiving import AT_GATE, await_at_gate, closed_gate

pytestmark = pytest.mark.both_installs

# The extension does not wait for the key's lock, but looks at the key again and again.
HAS_BEGUN = """SELECT FROM effects UNION ALL SELECT FROM pg_stat_activity
               WHERE datname = current_database() AND (wait_event = 'transactionid' OR backend_type = 'acemq handler'
                     AND backend_xmin IS NOT NULL AND wait_event IS DISTINCT FROM 'advisory')"""


@pytest.mark.long_only
@pytest.mark.parametrize("isolation, has_expired_claim", [
    ("repeatable read", False), ("read committed", True),
    *(pytest.param(*case, marks=pytest.mark.long_only) for case in [
        ("read committed", False), ("repeatable read", True), ("serializable", False), ("serializable", True)])])
def test_a_delivery_that_begins_while_a_failure_is_recorded(db, isolation, has_expired_claim):
    db.sql(f"""ALTER DATABASE {db.name} SET default_transaction_isolation = '{isolation}';
               CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
                   AS $$ BEGIN {AT_GATE} RETURN NEW; END $$;
               CREATE TRIGGER pause BEFORE INSERT ON acemq.dead_letter FOR EACH ROW EXECUTE FUNCTION pause()""")
    consume_to_table(db, "ASSERT m.headers -> 'fails' = 'false';", concurrency=1 if db.is_plain else 2, prefetch=1)
    if has_expired_claim:
        db.sql("INSERT INTO acemq.idempotency VALUES ('q:m1', 'CLAIMED', NULL, now(), now())")
    with contextlib.ExitStack() as stack:
        with closed_gate(db):
            publish(db, {}, message_id="m1", headers={"fails": True})
            await_at_gate(db)
            # A process of acemq-relay does nothing else while it records a failure.
            if db.is_plain:
                stack.enter_context(Relay(db, db.vhost, command="consume", PGUSER="postgres"))
            publish(db, {}, message_id="m1", headers={"fails": False})
            await_until(lambda: db.sql(HAS_BEGUN), WAIT, "the second delivery has begun")
        await_consumer(db, acked=1, dead_lettered=1)
    assert (len(effects(db)), rows(db)) == (1, [])
