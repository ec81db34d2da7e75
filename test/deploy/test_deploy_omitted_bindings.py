"""A file that omits a binding must say why, and consumer_defer() is one of its answers.  No broker is involved."""

import pytest

from consuming import call, handler, role
from deploying import (MEANT, ROLLBACK, TAKEN_OVER, application, changes, db_without_broker, declared, deploy,
                       deploy_pasted, lines_for, script, service, unbind, unordered)
from failures import error_of

db = db_without_broker
pytestmark = pytest.mark.both_installs

BILLING = service("a")
BOTH_KEYS = service("a", keys=["placed", "paid"])
AUDIT = service("b", "audit", handler="other")
HUB = [*BILLING, "declare_exchange('hub')", "bind('a', 'hub', '#')"]
HEADERS = [*BILLING, "declare_exchange('by', 'headers')"]
DEFER = "consumer_defer('billing', 'paid')"
ODD = "E'it''s\\012\\077'"


def archive(*keys: str, queue: str = "archive") -> list[str]:
    """The calls for a queue that an application reads."""
    return service(queue, keys=keys)[:-1]


# id: (the newer file, the older one, the lines for a rollback, those if it is meant)
OMISSIONS = {
    "an event": (BOTH_KEYS, BILLING, ["bind('a', 'orders', 'paid')", DEFER], [unbind("a", "paid")]),
    "a subscriber": (BILLING + AUDIT, BILLING,
                     ["declare_queue('b', type => 'classic')", "bind('b', 'orders', 'placed')"], [unbind("b")]),
    "an event, and a new queue": (unordered("b", keys=["placed", "paid"]), unordered("a"),
                                  ["bind('a', 'orders', 'paid')", DEFER], [unbind("b", "paid")]),
    "a subscriber, and a new queue": (service("c") + AUDIT, BILLING,
                                      ["declare_queue('b', type => 'classic')", "bind('b', 'orders', 'placed')"],
                                      [unbind("b")]),
    "a wider key": (service("a", keys=["*"]), BILLING, ["bind('a', 'orders', '*')"], [unbind("a", "*")]),
    "between exchanges": ([*HUB, "bind_exchange('hub', 'orders', 'paid')"], HUB,
                          ["bind_exchange('hub', 'orders', 'paid')", DEFER],
                          ["unbind_exchange('hub', 'orders', 'paid')"]),
    "headers, with their exchange": (
        [*HEADERS, """bind('a', 'by', '', '{"k": 1}')"""], BILLING,
        ["declare_exchange('by', type => 'headers')", """bind('a', 'by', '', arguments => '{"k": 1}')"""],
        ["""unbind('a', 'by', '', arguments => '{"k": 1}')"""]),
    "odd characters": ([*BILLING, f"bind('a', 'orders', {ODD})"], BILLING,
                       [r"bind('a', 'orders', E'it''s\n\077')"], [r"unbind('a', 'orders', E'it''s\n\077')"]),
    "odd characters that can be deferred": (
        [*BILLING, "bind('a', 'orders', 'it''s?')"], BILLING,
        [r"bind('a', 'orders', E'it''s\077')", r"consumer_defer('billing', E'it''s\077')"],
        [r"unbind('a', 'orders', E'it''s\077')"])}

# id: (a file, the next one)
HARMLESS = {
    "a wider binding": (BOTH_KEYS, service("a", keys=["#"])),
    "one that was wider all along": (service("a", keys=["placed", "#"]), service("a", keys=["#"])),
    "another queue": (BOTH_KEYS, unordered("b", keys=["placed", "paid"])),
    "an application's other queue": (application("a"), application("b")),
    "a wider binding between exchanges": ([*HUB, "bind_exchange('hub', 'orders', 'paid')"],
                                          [*HUB, "bind_exchange('hub', 'orders', '*')"]),
    "a split": (BOTH_KEYS, BILLING + unordered("b", "payments", ["paid"], "other", idempotency_scope="billing")),
    "a merge": (BILLING + service("b", "payments", ["paid"], idempotency_scope="billing"),
                unordered("a", keys=["placed", "paid"])),
    "a way through another exchange": (BOTH_KEYS, [*HUB, "bind_exchange('hub', 'orders', '*')"]),
    "a split with a wider key": (
        BOTH_KEYS, BILLING + unordered("b", "payments", ["*"], idempotency_scope="billing")),
    "a merge with a wider key": (BILLING + service("b", "payments", ["paid"], idempotency_scope="billing"),
                                 unordered("a", keys=["*"])),
    "a split between applications": (archive("placed", "paid"), archive("placed") + archive("paid", queue="b")),
    "a merge of applications": (archive("placed") + archive("paid", queue="b"), archive("placed", "paid")),
    "an empty file": (BOTH_KEYS, [])}


@pytest.fixture(autouse=True)
def other_handler(db):
    handler(db, name="other")


def deferred(db):
    return sorted(db.value("SELECT deferred FROM acemq.consumer WHERE name = 'billing'") or [])


@pytest.mark.long_only(except_every=4)
@pytest.mark.parametrize("case", OMISSIONS)
def test_the_error_has_the_lines_for_a_rollback_and_for_a_removal(db, case):
    newer, older, rollback, removal = OMISSIONS[case]
    deploy(db, *newer)
    before = call(db, "definitions")
    assert lines_for(db, ROLLBACK, *older) == rollback and lines_for(db, MEANT, *older) == removal
    assert call(db, "definitions") == before

    deploy(db, *older, *rollback)
    assert deploy(db, *rollback, *older) == []
    deploy(db, *newer)
    assert deferred(db) == []
    deploy(db, *older, *removal)
    assert deploy(db, *older, *removal) == deploy(db, *older) == []


@pytest.mark.long_only
def test_a_binding_whose_messages_still_arrive_is_not_missed(db):
    for first, second in HARMLESS.values():
        db.sql("BEGIN")
        deploy(db, *first)
        assert deploy(db, *second)
        db.sql("ROLLBACK")


def test_another_queue_that_gets_more_messages_does_not_replace_a_binding(db):
    wider_audit = service("b", "audit", ["#"], "other")
    for newer, older in [(BOTH_KEYS + archive("placed"), BILLING + archive("#")),
                         (BOTH_KEYS + archive("placed"), BILLING + archive("placed", "paid")),
                         (BOTH_KEYS, BILLING + archive("*")),
                         (BOTH_KEYS + AUDIT, BILLING + wider_audit),
                         (BOTH_KEYS, [*BILLING, "declare_exchange('hub')", "bind_exchange('hub', 'orders', '#')"]),
                         (archive("paid", queue="a") + AUDIT, archive(queue="a") + wider_audit)]:
        db.sql("BEGIN")
        deploy(db, *newer)
        assert "bind('a', 'orders', 'paid')" in lines_for(db, ROLLBACK, *older), older
        db.sql("ROLLBACK")


def test_a_queue_can_be_left_to_another_service(db):
    deploy(db, *BILLING, *AUDIT)
    rows = deploy_pasted(db, TAKEN_OVER, *BILLING)
    assert ("removed", "binding", "orders -> b (placed)", "it stays in the broker") in rows


def test_an_unbind_that_is_left_over_takes_no_binding_from_another_deploy(db):
    deploy(db, *BILLING, unbind("b"))
    deploy(db, *AUDIT, name="audit")
    assert 'which deploy "audit" binds' in error_of(deploy, db, *BILLING, unbind("b")).pgerror
    assert "orders -> b (placed)" in declared(db)


@pytest.mark.long_only
def test_a_thousand_bindings_give_one_warning_with_all_their_lines(db):
    deploy(db, *BILLING, "bind('a', 'orders', 'key' || n) FROM generate_series(1, 1000) n")
    deploy_pasted(db, ROLLBACK, *BILLING)
    assert len(deferred(db)) == 1000


# ---- consumer_defer ----

def test_a_deferral_lasts_until_the_consumer_is_defined_without_it(db):
    deploy(db, *BILLING)
    assert changes(deploy(db, DEFER, *BILLING)) == [("changed", "consumer", "billing")]
    generation = db.value("SELECT xmin::text FROM acemq.consumer")
    assert deploy(db, *BILLING, DEFER, DEFER) == [] and db.value("SELECT xmin::text FROM acemq.consumer") == generation

    call(db, "consumer_defer", "billing", "refunded")
    db.sql("SELECT acemq.consumer_alter('billing', log => false), acemq.consumer_create('billing', 'a', 'handle')")
    assert deferred(db) == ["paid", "refunded"]
    db.sql(call(db, "definitions"))
    assert deferred(db) == ["paid", "refunded"]
    deploy(db, *BILLING, DEFER)
    assert deferred(db) == ["paid"]
    call(db, "consumer_define", "billing", "a", "handle")
    assert deferred(db) == []


def test_wrong_calls_are_refused(db):
    deploy(db, *BILLING)
    for name, event, state in [(None, "e", "22004"), ("billing", None, "22004"), ("billing", "", "22023"),
                               ("billing", "order.*", "22023"), ("billing", "e" * 256, "22001"),
                               ("nobody", "e", "42704")]:
        assert error_of(call, db, "consumer_defer", name, event).pgcode == state, (name, event)
    assert error_of(deploy, db, DEFER, name="other").pgcode == "42704"


def test_a_role_rolls_back_its_own_consumer_and_no_other(db):
    with role(db, "consumer", "topology", "stores") as own, role(db, "consumer") as other:
        db.sql(f"SET ROLE {own}")
        deploy(db, *BOTH_KEYS, "schema_register_as('paid', 1, 'json-schema', '{}')")
        deploy_pasted(db, ROLLBACK, *BILLING)
        db.sql(f"RESET ROLE; SET ROLE {other}")
        assert error_of(call, db, "consumer_defer", "billing", "placed").pgcode == "42501"
        assert error_of(db.sql, script("consumer_defer('billing', 'placed')", name="other")).pgcode == "42704"
        db.sql("RESET ROLE")
        assert deferred(db) == ["paid"]
