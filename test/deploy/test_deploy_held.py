"""Held messages fail no deploy and no rollback, and follow their consumer in their order."""

import pytest

from consuming import await_consumer, call
from deploying import LENIENT, STRICT, await_moved, deploy, script, service, warnings_of
from doctor import await_clean_doctor, findings
from held_orders import ORDERED, ROWS, await_handled, await_held, create_handler, fix, retry_all, send

pytestmark = pytest.mark.both_installs

SCOPE = {**ORDERED, "idempotency_scope": "billing"}
FIRST = service("a", **SCOPE)


def hold(db, file=FIRST):
    create_handler(db, "1a", "2a")
    deploy(db, *file)
    call(db, "topology_wait", "60 s")
    send(db, "1a 1b", "placed", "orders")
    await_held(db, "1a", "1b")


def owners(db):
    return db.sql("SELECT DISTINCT consumer FROM acemq.dead_letter")


@pytest.mark.long_only
def test_moves_renames_and_their_rollbacks_are_quiet(db):
    hold(db)
    waiting = "1b"
    for file, name, message in [(service("b", **SCOPE), "billing", "1c"),
                                (service("b", "invoices", **SCOPE), "invoices", "1d"), (FIRST, "billing", "1e")]:
        assert warnings_of(db, STRICT + script(*file)) == []
        call(db, "topology_wait", "60 s")
        await_moved(db, name)
        send(db, message, "placed", "orders")
        waiting += f" {message}"
        await_held(db, "1a", waiting)
        assert owners(db) == [(name,)] and "stranded messages" not in findings(db)
    fix(db)
    retry_all(db)
    await_handled(db, f"1a {waiting}")


@pytest.mark.parametrize("successor", ["billing", pytest.param("other", marks=pytest.mark.long_only)])
def test_a_removed_consumer_leaves_its_messages_to_the_next_one_of_its_queue(db, successor):
    hold(db)
    rows = db.sql(ROWS)
    assert "its held messages (2) stay in this database" in db.sql(STRICT + script(*FIRST[:-1]))[0][3]
    assert db.sql(ROWS) == rows
    assert 'consumer "billing" has left messages of queue "a"' in findings(db)["stranded messages"]

    send(db, "1c", "placed", "orders")
    db.sql(LENIENT + script(*service("a", successor, **ORDERED)))
    await_held(db, "1a", "1b 1c")
    assert "stranded messages" not in findings(db)
    fix(db)
    retry_all(db)
    await_handled(db, "1a 1b 1c")
    await_clean_doctor(db)


@pytest.mark.long_only
def test_a_drop_by_hand_says_what_stays(db):
    hold(db)
    [notice] = warnings_of(db, "SELECT acemq.consumer_drop('billing')")
    assert notice.startswith("NOTICE") and "held messages (2)" in notice
    await_held(db, "1a", "1b")


@pytest.mark.long_only
def test_a_split_and_a_merge_warn_as_without_held_keys_and_lose_nothing(db):
    one = service("a", keys=["placed", "paid"], **SCOPE)
    two = FIRST + service("b", "payments", ["paid"], **SCOPE)
    hold(db, one)

    def warns_only_of_the_order(file):
        warnings = [text for text in warnings_of(db, LENIENT + script(*file)) if text.startswith("WARNING")]
        assert warnings and all("out of order" in text and "no key is held" in text for text in warnings), warnings
        call(db, "topology_wait", "60 s")

    warns_only_of_the_order(two)
    send(db, "2a 2b", "paid", "orders")
    await_held(db, "1a 2a", "1b 2b")
    warns_only_of_the_order(one)
    await_moved(db)
    send(db, "1c 2c", "paid", "orders")
    await_held(db, "1a 2a", "1b 2b 1c 2c")
    assert owners(db) == [("billing",)]
    fix(db)
    retry_all(db)
    await_handled(db, "1a 1b 1c 2a 2b 2c")


@pytest.mark.long_only
@pytest.mark.parametrize("options", [{"on_error": "stop", **ORDERED}, {"on_error": "dead_letter", **ORDERED}, {}])
def test_a_rollback_to_a_definition_without_hold_still_handles_them(db, options):
    hold(db)
    assert warnings_of(db, STRICT + script(*service("a", **options))) == []
    await_consumer(db, "billing", state="consuming")
    await_held(db, "1a", "1b")
    fix(db)
    retry_all(db)
    await_handled(db, "1a 1b")
    await_held(db, "", "")


@pytest.mark.long_only
def test_definitions_keeps_each_way_to_end_the_attempts(new_db):
    db = new_db()
    variants = [{}, {"on_error": "stop"}, {"dead_letters": "queue"}, {"on_error": "stop", "dead_letters": "table"},
                {"stop_after": 3}, {"on_error": "dead_letter"}]
    deploy(db, *(step for n, options in enumerate(variants)
                 for step in service(f"q{n}", f"c{n}", [f"k{n}"], **ORDERED, **options)))
    stored = "SELECT name, on_error, dead_letters, stop_after FROM acemq.consumers ORDER BY 1"
    before = db.sql(stored)
    db.sql("\n".join(line for (line,) in db.sql("SELECT acemq.definitions()")))
    assert db.sql(stored) == before and before[0][1:3] == ("hold", "table")
