"""Files that omit a subject or an old version: a handler gets what it can read, and nothing else."""

import re

import pytest

from consuming import await_consumer, await_effects, call, handler, publish
from deploying import changes, deploy, script, service, versioned, without_end
from failures import error_of
from schema_releases import CENTS, EUROS, UNKNOWN, VERSIONS, WITH_NOTE, add, level, outcomes, receiver, schemas

pytestmark = pytest.mark.both_installs

NEW_EVENT = schemas(EUROS, subject="paid.v2")
BOTH_KEYS = ("paid", "paid.v2")
RENAMED = {"required": ["cents"]}
STOP_CHECK = "schema_stop_check('paid')"


@pytest.fixture
def shop(new_db):
    return new_db()


def named_call(rows):
    """The one call that the rows of deploy_end() name."""
    (statement,) = re.findall(r"SELECT acemq\..*;", "\n".join(row[3] or "" for row in rows))
    return statement


def schema_changes(rows):
    return [(action, name) for action, kind, name in changes(rows) if kind == "schema"]


# ---- the release that brought the registry ----

def test_a_file_without_the_subject_keeps_its_breaking_versions_from_the_handler(shop):
    deploy(shop, *receiver())
    deploy(shop, *schemas(*VERSIONS), *receiver())
    rows = deploy(shop, *receiver())
    assert outcomes(shop, 1, 2, 3, 4) == ["acked", "acked", "rejected", "rejected"]
    assert schema_changes(rows) == [("changed", "paid")] and "dead letters" in rows[0][3]
    assert deploy(shop, *receiver()) == []
    # The old release sends and handles what it did before, and the new one's last instances still mark their euros.
    assert outcomes(shop, 1, payload="{}") == ["acked"]
    add(shop, 3)
    assert shop.value("SELECT headers FROM acemq.outbox") == {"acemq-oldest-reader": 3}
    assert outcomes(shop) == ["rejected"]

    deploy(shop, *schemas(*VERSIONS), *receiver())
    assert outcomes(shop, 3) == ["acked"] and error_of(add, shop, 1, "{}").pgcode == "22023"
    shop.sql(named_call(deploy(shop, *receiver())))
    assert outcomes(shop, 1, 3, 4) == ["acked"] * 3
    assert call(shop, "schema_stop_check", "paid") is False


def test_so_it_does_while_another_deploy_names_the_subject(shop):
    deploy(shop, *schemas(*VERSIONS), name="sender")
    deploy(shop, *receiver("audit", handler=handler(shop, name="audit")), name="audit")
    deploy(shop, *schemas(*VERSIONS), *receiver())
    rows = deploy(shop, *receiver())
    assert outcomes(shop, 1, 3) == ["acked", "rejected"]
    assert outcomes(shop, 1, 3, name="audit") == ["acked", "acked"]
    shop.sql(named_call(rows))
    assert outcomes(shop, 3) == ["acked"] and error_of(add, shop, 1, "{}").pgcode == "22023"


def test_a_file_can_end_the_check_in_the_release_that_removes_the_schemas(shop):
    for _ in "new database", "second run":
        assert schema_changes(deploy(shop, STOP_CHECK, *receiver())) == []
        deploy(shop, *schemas(*VERSIONS), *receiver())
    assert deploy(shop, STOP_CHECK, *receiver()) == []
    assert outcomes(shop, 1, 3, payload="{}") == ["acked", "acked"]
    assert error_of(call, shop, "schema_stop_check", None).pgcode == "22004"


@pytest.mark.parametrize("migrated, expected", [(1, ["acked", "rejected"]), (3, ["acked", "acked"])])
def test_a_rollback_does_not_end_the_check_that_a_migration_began(shop, migrated, expected):
    for statement in schemas(*VERSIONS[:migrated]):
        shop.sql("SELECT acemq." + statement)
    for _ in range(2):
        deploy(shop, *schemas(*VERSIONS), *receiver())
        rows = deploy(shop, *receiver())
        assert error_of(add, shop, 1, "{}").pgcode == "22023"
        assert outcomes(shop, 1, 3) == expected
    shop.sql(named_call(rows))
    assert outcomes(shop, 1, 3, payload="{}") == ["acked", "acked"]


# ---- a breaking change under a new routing key ----

def test_a_rollback_keeps_a_new_event_from_the_older_consumers_that_it_came_to(shop):
    audit = receiver("audit", ["#"], handler=handler(shop, name="audit"))
    late = receiver("late", BOTH_KEYS, handler=handler(shop, name="late"))
    deploy(shop, *receiver(), *audit)
    deploy(shop, *schemas(CENTS), *NEW_EVENT, *receiver(keys=BOTH_KEYS), *audit, *late)
    assert outcomes(shop, 1, key="paid.v2") == ["acked"]

    rows = deploy(shop, *receiver(keys=BOTH_KEYS), *audit, *late)
    add(shop, 1, "{}", "paid.v2")  # a sender does not fail
    add(shop, 1, "{}", "paid")
    assert sorted(shop.sql("SELECT consumer, outcome FROM acemq.test_drain()")) == [
        ("audit", "acked"), ("audit", "acked"), ("billing", "acked"), ("billing", "rejected"),
        ("late", "acked"), ("late", "acked")]
    assert shop.value("SELECT error FROM acemq.dead_letters").startswith(UNKNOWN.replace("paid", "paid.v2") + "1")
    assert schema_changes(rows) == [("removed", "paid"), ("changed", "paid.v2")]

    deploy(shop, *NEW_EVENT, *receiver(keys=BOTH_KEYS))
    assert outcomes(shop, 1, key="paid.v2") == ["acked"]
    rows = deploy(shop, *receiver(keys=BOTH_KEYS))
    assert outcomes(shop, 1, key="paid.v2") == ["rejected"]
    shop.sql(named_call(rows))
    assert outcomes(shop, 1, key="paid.v2") == ["acked"]


HUB = ["declare_exchange('hub')", "bind('billing', 'hub', '#')"]
FANOUT = ["declare_exchange('all', 'fanout')", "bind('billing', 'all')"]
OTHER = ["declare_exchange('other')", "bind('billing', 'other', 'paid.v2')"]

# id: (the earlier release, the one with the first schema, a message of that subject, its outcome after a rollback)
ARRIVALS = {
    "wildcard": (receiver(), receiver(keys=["paid", "*.v2"]), {}, "rejected"),
    "fanout": (receiver(), receiver() + FANOUT, {"exchange": "all"}, "rejected"),
    "through an exchange": (receiver() + HUB, [*receiver(), *HUB, "bind_exchange('hub', 'orders', 'paid.v2')"], {},
                            "rejected"),
    "type that is not the key": (receiver(), receiver(keys=["paid", "euros"]), {"key": "euros", "type": "paid.v2"},
                                 "rejected"),
    "renamed queue": (receiver(), service("invoices", keys=BOTH_KEYS), {}, "rejected"),
    "bound before": (receiver(keys=BOTH_KEYS), receiver(keys=[*BOTH_KEYS, "refunded"]), {}, "acked"),
    "matched before": (receiver(keys=["paid.#"]), receiver(keys=BOTH_KEYS), {}, "acked"),
    "bound before to the old queue": (receiver(keys=BOTH_KEYS), service("invoices", keys=BOTH_KEYS), {}, "acked"),
    "moved to another exchange": (receiver(keys=BOTH_KEYS), receiver() + OTHER, {"exchange": "other"}, "acked"),
    "old type that is not the key": (receiver(), receiver(keys=["paid", "euros"]) + FANOUT,
                                     {"key": "paid", "type": "paid.v2"}, "acked"),
    "sent to the queue before": (receiver(keys=[]), receiver(keys=BOTH_KEYS),
                                 {"exchange": "", "key": "billing", "type": "paid.v2"}, "acked")}


@pytest.mark.long_only(except_every=5)
@pytest.mark.parametrize("case", ARRIVALS)
def test_only_an_event_that_came_with_its_binding_counts_as_new(shop, case):
    earlier, later, message, expected = ARRIVALS[case]
    deploy(shop, *earlier)
    deploy(shop, *NEW_EVENT, *later)
    deploy(shop, *later)
    assert outcomes(shop, 1, **{"key": "paid.v2", **message}) == [expected]


def test_the_rollback_of_a_renamed_consumer_is_guarded_too(shop):
    deploy(shop, *receiver())
    deploy(shop, *NEW_EVENT, *service("billing", "invoices", BOTH_KEYS, idempotency_scope="billing"))
    deploy(shop, *receiver(keys=BOTH_KEYS))
    assert outcomes(shop, 1, key="paid.v2") == ["rejected"]

    call(shop, "consumer_drop", "billing")
    deploy(shop, *receiver(keys=BOTH_KEYS))
    assert outcomes(shop, 1, key="paid.v2") == ["acked"]


def test_so_is_that_of_a_file_that_was_cut_short(lenient, shop):
    deploy(shop, *receiver())
    shop.sql(without_end(script(*NEW_EVENT, *receiver(keys=BOTH_KEYS))))
    deploy(shop, *receiver(keys=BOTH_KEYS))
    assert outcomes(shop, 1, key="paid.v2") == ["rejected"]


def test_a_running_consumer_stops_at_the_new_event_until_the_release_returns(db):
    def release(*calls):
        deploy(db, *calls, *receiver(keys=BOTH_KEYS, ordered_by="payload:amount"))
        db.sql("SELECT acemq.topology_wait('1 min')")

    def send(key):
        publish(db, {"amount": 25}, key, "orders")

    handler(db)
    deploy(db, *receiver(ordered_by="payload:amount"))
    release(*NEW_EVENT)
    send("paid.v2")
    await_effects(db, 1)
    release()
    send("paid")
    send("paid.v2")
    assert "no longer names that subject" in await_consumer(db, "billing", state="stopped")["problem"]
    assert len(await_effects(db, 2)) == 2
    release(*NEW_EVENT)
    await_effects(db, 3)

    release()
    send("paid.v2")
    await_consumer(db, "billing", state="stopped")
    call(db, "schema_stop_check", "paid.v2")
    await_effects(db, 4)


# ---- a version that was dropped ----

def test_a_dropped_version_must_fit_the_next_one_that_is_named(shop):
    deploy(shop, *receiver("audit", handler=handler(shop, name="audit")), name="audit")
    deploy(shop, *schemas(CENTS, WITH_NOTE, RENAMED, RENAMED | {"minProperties": 1}), *receiver())
    current = [*schemas(WITH_NOTE, first=2), *schemas(RENAMED | {"minProperties": 1}, first=4), *receiver()]
    assert deploy(shop, *current) == []
    assert outcomes(shop, 1, 2) == ["acked", "acked"]

    for name in "shop", "renamed":
        deploy(shop, *current[1:], name=name)
        assert outcomes(shop, 1, 2) == ["rejected", "rejected"]
        assert outcomes(shop, 3, 4, payload='{"cents": 1}') == ["acked", "acked"]
    assert outcomes(shop, 1, name="audit") == ["acked"]
    assert shop.value("SELECT min(error) FROM acemq.dead_letters").startswith(UNKNOWN + "1, so version 4 was tried: ")


def test_a_running_consumer_stops_at_a_dropped_version_until_it_is_named_again(db):
    """The long subject is no valid name of a header, and is no obstacle."""
    ordered = [*schemas(CENTS, subject="s" * 255), level("none"), *receiver(ordered_by="routing_key")]
    handler(db)
    deploy(db, *schemas(CENTS, RENAMED), *ordered)
    await_consumer(db, "billing", state="consuming")
    add(db, 1)
    await_effects(db, 1)
    deploy(db, *schemas(RENAMED, first=2), *ordered)
    add(db, 1, '{"amount": 1, "cents": 1}')
    add(db, 1)
    assert "so version 2 was tried" in await_consumer(db, "billing", state="stopped")["problem"]
    assert len(await_effects(db, 2)) == 2
    deploy(db, *schemas(CENTS, RENAMED), *ordered)
    await_effects(db, 3)


@pytest.mark.extension_only("acemq-relay has every payload checked by SQL")
def test_a_version_that_the_deploy_names_needs_no_sql(db):
    handler(db)
    deploy(db, *schemas(*VERSIONS), *receiver())
    deploy(db, *schemas(CENTS), *schemas(EUROS, first=3), *receiver())
    db.sql("""CREATE OR REPLACE FUNCTION acemq._received_refusal(
                  deploy text, subject text, version integer, body bytea, envelope text)
              RETURNS acemq._refusal LANGUAGE sql AS $$ SELECT '22023', 'asked about ' || version, '' $$""")
    await_consumer(db, "billing", state="consuming")
    for version in 1, 2, 3:
        add(db, version)
    await_consumer(db, "billing", acked=2, rejected=1)
    assert db.value("SELECT error FROM acemq.dead_letters").endswith("asked about 2")


# ---- an old instance that restarts ----

def test_a_file_of_the_same_version_withdraws_no_schema(shop):
    old = [*schemas(CENTS), *receiver()]
    shop.sql(versioned(1, *old))
    shop.sql(versioned(1, *schemas(*VERSIONS), *NEW_EVENT, *receiver()))
    rows = shop.sql(script(*old).replace("deploy_begin('shop')", "deploy_try_begin('shop', 1)"))
    assert error_of(add, shop, 1, "{}", "paid.v2").pgcode == "22023"
    assert outcomes(shop, 3) == ["acked"]
    assert schema_changes(rows) == [("kept", "paid"), ("kept", "paid.v2")]

    shop.sql(versioned(2, *old))
    add(shop, 1, "{}", "paid.v2")
    assert outcomes(shop, 3) == ["rejected"]
