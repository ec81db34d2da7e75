"""What an idle acemq-relay asks of the database follows its poll interval."""

import random

import pytest

from checks import await_until
from cluster import fetch
from consuming import await_consumer, handler
from managed import OPERATOR, Relay

CALLS = "SELECT coalesce(jsonb_object_agg(funcname, calls), '{}') FROM pg_stat_user_functions"


def calls_until(db, function, count):
    """The calls of each function by the time that this one has had so many."""
    return await_until(lambda: (calls := db.value(CALLS)).get(function, 0) >= count and calls, 60, interval=0.2)


def test_an_empty_poll_is_no_claim_and_definitions_are_read_with_the_heartbeat(plain, vhost):
    vhost.declare("q")
    plain.sql(f"ALTER DATABASE {plain.name} SET track_functions = 'pl'")
    plain.sql("SELECT acemq.grant_access(%s, 'consumer'), acemq.consumer_define('q', 'q', %s, %s)",
              (OPERATOR, handler(plain, ""), f'{{"run_as": "{OPERATOR}"}}'))
    with Relay(plain, vhost):
        await_consumer(plain, state="consuming")
        before = calls_until(plain, "_relay_heartbeat", 2)
        after = calls_until(plain, "_relay_heartbeat", before["_relay_heartbeat"] + 3)
    grown = {name: calls - before.get(name, 0) for name, calls in after.items()}
    assert grown.get("_relay_claim", 0) == 0 < grown["_relay_has_work"]
    assert grown["_consume_definitions"] <= grown["_consume_version"] <= grown["_relay_heartbeat"] + 2


def test_a_poll_that_reads_no_table_misses_no_message(plain):
    draw, quiet, shortcuts = random.Random(1), None, 0
    writers = [plain.connect() for _ in range(3)]
    for _ in range(600):
        writer, step = draw.choice(writers), draw.choice(["add", "commit", "rollback", "send", "none", "none"])
        if step == "add":
            fetch(writer, "SAVEPOINT s; SELECT acemq.outbox_add('', 'q', '1', not_before => clock_timestamp() + %s)",
                  (draw.choice(["-1 s", "2 ms", "10 ms", "1 h"]),))
        elif step == "send":
            plain.sql("DELETE FROM acemq.outbox")
        elif step != "none":
            getattr(writer, step)()
        (before, has_work, now_quiet, after), = plain.sql(
            "SELECT EXISTS (SELECT FROM acemq.outbox WHERE not_before <= now()), *, acemq._relay_has_work(NULL)"
            " FROM acemq._relay_poll(NULL, 0, %s)", (quiet,))
        assert before <= has_work <= after
        shortcuts += quiet is not None and quiet == now_quiet
        quiet = now_quiet
    assert shortcuts > 0


@pytest.mark.long_only
def test_the_version_changes_with_the_definitions(plain):
    session = plain.connect(True, user=OPERATOR)
    plain.sql("SELECT acemq.grant_access(%s, 'consumer')", (OPERATOR,))
    fetch(session, "SET acemq_relay.version = '5.0.0'")
    define = f"""SELECT acemq.consumer_define('q', 'q', '{handler(plain, "")}', '{{"run_as": "{OPERATOR}" %s}}')"""
    read = "SELECT acemq._consume_version('p', '1 h', 'take'), acemq._consume_definitions('p', '1 h', 'take')"
    for change in [define % "", "SELECT acemq.declare_queue('other')", "DELETE FROM acemq.declaration",
                   define % ', "ordered_by": "routing_key"', "UPDATE acemq.consumer_lease SET process = 'other'",
                   "UPDATE acemq.consumer_lease SET until = now()", "SELECT acemq.consumer_pause('q')",
                   "SELECT acemq.relay_pause()", "UPDATE acemq.identity SET database = 1",
                   "UPDATE acemq.settings SET origin = 'x'", f"ALTER ROLE {OPERATOR} NOLOGIN",
                   "CREATE OR REPLACE VIEW acemq.installation AS SELECT text '1.1.0' AS version",
                   "SELECT acemq.consumer_drop('q')"]:
        (before,) = fetch(session, read)
        plain.sql(change)
        (after,) = fetch(session, read)
        plain.sql(f"ALTER ROLE {OPERATOR} LOGIN")
        assert before[0] != after[0] and before[1] != after[1], change
