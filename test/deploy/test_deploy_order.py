"""A deploy that can take the messages of one ordering key out of order warns, and its hint is a cure."""

import itertools
import re

import pytest

from consuming import await_consumer, await_effects, call, handler
from deploying import STRICT, await_moved, deploy, script, service, try_out, warnings_of

pytestmark = pytest.mark.usefixtures("lenient")
CURE = "stop the senders and let the queues drain"


def layouts(ordered_by):
    """The files with one consumer, with two, and with a binding given back by the second."""
    options = {"ordered_by": ordered_by, "idempotency_scope": "billing"}
    whole = service("a", keys=["placed", "paid"], **options)
    return (whole, service("a", **options) + service("b", "payments", ["paid"], **options),
            whole + service("b", "payments", [], **options))


@pytest.mark.parametrize("ordered_by", ["payload:customer", "routing_key"])
@pytest.mark.long_only
def test_it_warns_whatever_is_paused(new_db, ordered_by):
    db = new_db()
    one, two, given_back = layouts(ordered_by)
    moved = service("c", ordered_by=ordered_by) + service("a", "payments", ["paid"], ordered_by=ordered_by)
    histories = {"split": [one, two], "merge": [two, one], "merge rolled back": [two, one, two],
                 "split rolled back": [one, two, one], "binding given back": [one, two, given_back],
                 "backlog left to another": [one, moved]}
    for (name, (*earlier, last)), paused in itertools.product(histories.items(), ["", "billing", "payments"]):
        pause = f"consumer_pause(name) FROM acemq.consumer WHERE name = '{paused}'"
        history = ";".join(script(*file) for file in earlier)
        warnings, _ = try_out(db, f"SET client_min_messages = error; {history}; RESET client_min_messages;"
                                  + script(*last, pause))
        of_order = [warning for warning in warnings if "out of order" in warning]
        is_safe = (name, ordered_by, paused) == ("split", "routing_key", "payments")
        assert bool(of_order) != is_safe and all(CURE in w and "right order" not in w for w in of_order), (
            name, paused, warnings)


@pytest.mark.long_only
def test_draining_the_queues_keeps_the_order(db):
    handler(db)
    one, two, _ = layouts("payload:customer")
    numbers = itertools.count()

    def send(*keys):
        for key in keys * 5:
            n = next(numbers)
            db.sql("SELECT acemq.outbox_add('orders', %s, jsonb_build_object('customer', 1, 'n', %s),"
                   " ordering_key => 'k')", (key, n))
        return [effect["payload"]["n"] for effect in await_effects(db, n + 1)]

    deploy(db, *two)
    send("paid")
    # Two consumers keep no order between them, so they get one kind of message.
    for file, keys in (one, ["placed", "paid"]), (two, ["paid"]), (one, ["placed", "paid"]):
        assert CURE in "".join(warnings_of(db, script(*file)))
        call(db, "topology_wait", "60 s")
        handled = send(*keys)
        assert handled == list(range(len(handled)))


@pytest.mark.long_only
def test_the_hint_of_an_inherited_pause_says_when_to_resume(db):
    handler(db)
    one, two, _ = layouts("routing_key")
    deploy(db, *one)
    db.sql(STRICT + script(*two, "consumer_pause('payments')"))
    hint = re.search("after the commit: (SELECT .*)", "".join(warnings_of(db, script(*one))))
    db.sql(hint[1])
    await_moved(db)
    await_consumer(db, "billing", state="consuming")
