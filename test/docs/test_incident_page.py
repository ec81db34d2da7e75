"""Each row of "Where a message can be" that both installs have: its view shows the message, and its calls work."""

import json
import re

import pytest

from checks import await_until
from consuming import WAIT, await_effects, call, effects, handler
from pages import TOP, text_of

pytestmark = pytest.mark.long_only

MOVE_ON, GIVE_UP = 2, 3  # the columns
FAILS = "RAISE 'broken';"
# By state: the handler's code, the consumer's options, and what selects the message in the view.
STATES = {
    "in a held lane": ("", {}, "attempts > 0"),
    "retired": ("", {}, "attempts > 0"),
    "waiting for a retry": (FAILS, {"max_attempts": 2, "retry_delay": "1 h"}, "not_before > now()"),
    "waiting with its key": (FAILS, {"ordered_by": "routing_key", "max_attempts": 2, "retry_delay": "1 h"},
                             "due_at > now()"),
    "dead": (FAILS, {}, "kind = 'dead_lettered'"),
    "parked": ("RETURN acemq.park('broken');", {}, "kind = 'parked'"),
    "stopped at": (FAILS, {"on_error": "stop"}, "problem LIKE 'failed at%'"),
}


@pytest.mark.parametrize("state, column", [(state, column) for state in STATES for column in (MOVE_ON, GIVE_UP)
                                           if (state, column) != ("waiting for a retry", MOVE_ON)])
def test_the_view_and_the_call(db, state, column):
    cells = next(line for line in text_of(TOP / "docs/operating/troubleshooting.md").splitlines()
                 if f"**{state}**" in line).split(" | ")
    view = re.search(r"acemq\.\w+", cells[1])[0]
    function = re.search(r"`(\w+\(.*?\))`", cells[column])[1]
    code, options, condition = STATES[state]
    found = f"FROM {view}, (VALUES ('obsolete')) AS given (reason) WHERE {condition}"

    db.configure(max_attempts=1 if state == "retired" else 10, retry_delay="5min")
    call(db, "declare_exchange", "shop")
    call(db, "declare_queue", "q", "classic")
    if code:
        call(db, "bind", "q", "shop", "#")
    call(db, "consumer_define", "q", "q", handler(db, code, returns="acemq.ack"),
         json.dumps({"dead_letters": "table", **options}))
    call(db, "topology_wait", "1 min")
    call(db, "outbox_add", "shop", "k", "1", message_id="first")
    await_until(lambda: db.sql(f"SELECT 1 {found}"), WAIT)

    handler(db, "RETURN NULL;", returns="acemq.ack")
    with db.vhost.channel() as channel:
        channel.queue_bind("q", "shop", "#")
    assert db.value(f"SELECT acemq.{function} {found}") is not False
    await_until(lambda: not db.sql(f"SELECT 1 {found}"), WAIT)
    call(db, "outbox_add", "shop", "k", "2", message_id="second")
    expected = {"first", "second"} if column == MOVE_ON else {"second"}
    await_effects(db, len(expected))
    assert {effect["id"] for effect in effects(db)} == expected
