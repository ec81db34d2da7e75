"""The recipes of the manual for a split and a merge, as they are written there."""

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call
from deploying import warnings_of
from manual import code_blocks

pytestmark = pytest.mark.usefixtures("lenient")
PAGE = "deploys/deploys.md"


@pytest.mark.long_only
def test_a_shared_scope_is_retired_without_repeating_or_skipping_a_message(db):
    begin, split, pause, retire, share, merge = code_blocks(
        PAGE, "sql", "Split, merge or move a consumer", marked=False)
    retired = split.replace(', "idempotency_scope": "orders"', "")
    widened = retired.replace("SELECT * FROM", "SELECT acemq.bind('payments', 'shop', 'order.placed'); SELECT * FROM")

    def run(*blocks):
        for block in blocks:
            assert warnings_of(db, "SET acemq.deploy_strict = on;" + block) == []

    def send(key, n):
        db.sql("SELECT acemq.outbox_add('shop', %s, to_jsonb(%s), message_id => %s)", (key, n, f"m{n}"))
        call(db, "outbox_sweep", "60 s")

    def await_events(*expected):
        await_until(lambda: [n for (n,) in db.sql("TABLE events ORDER BY 1")] == list(expected), WAIT,
                    lambda: str(db.sql("TABLE events")))

    run(begin, split)
    send("order.paid", 1)
    await_events(1)
    run(pause)
    await_consumer(db, "payments", state="paused", in_flight=0)
    assert "may handle a message again" in "".join(warnings_of(db, retired.replace("COMMIT", "ROLLBACK")))
    send("order.paid", 1)
    send("order.paid", 2)
    run(retire, retired)
    await_events(1, 2)

    run(widened)
    send("order.placed", 3)
    await_events(1, 2, 3, 3)

    copy_back = retire[:retire.index(";")].replace("'^orders:', 'payments:'", "'^payments:', 'orders:'")
    added = "bind('payments', 'shop', 'order.placed')"
    run(widened.replace(added, "un" + added), pause)
    await_consumer(db, "payments", state="paused", in_flight=0)
    run(copy_back.replace("message_id, 'orders:'", "message_id, 'payments:'"), share,
        "SELECT acemq.consumer_resume('payments')", merge)
    send("order.paid", 2)
    send("order.paid", 4)
    await_events(1, 2, 3, 3, 4)
    assert db.sql("SELECT name FROM acemq.consumers") == [("orders",)]
