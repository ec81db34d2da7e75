"""Files that omit a subject or an old version: a handler gets what it can read, and nothing else.

test_deploy_rollbacks.py has the traffic, and what becomes of the messages that wait.
"""

import pytest

from consuming import await_consumer, call, handler
from deploying import (MEANT, ROLLBACK, changes, deploy, deploy_pasted, lines_for, script, service, unbind, versioned,
                       without_end)
from failures import error_of
from schema_releases import CENTS, EUROS, UNKNOWN, VERSIONS, WITH_NOTE, add, outcomes, receiver, schemas

pytestmark = pytest.mark.both_installs

NEW_EVENT = schemas(EUROS, subject="paid.v2")
BOTH_KEYS = ("paid", "paid.v2")
RENAMED = {"required": ["cents"]}
STOP_CHECK = "schema_stop_check('paid')"


@pytest.fixture
def shop(new_db):
    return new_db()


def schema_changes(rows):
    return [(action, name) for action, kind, name in changes(rows) if kind == "schema"]


# ---- a whole subject ----

def test_accepting_the_warning_gives_the_handler_no_message_of_the_subject(lenient, shop):
    deploy(shop, *schemas(*VERSIONS), *receiver())
    rows = deploy(shop, *receiver())
    assert schema_changes(rows) == [("removed", "paid")] and "wait" in rows[0][3]
    assert outcomes(shop, 1, 3, 4) == ["postponed"] * 3
    assert shop.value("SELECT min(error) FROM acemq.held_messages").startswith(
        UNKNOWN + "1, since the deploy no longer")
    assert shop.sql("SET LOCAL acemq.deploy_strict = on;" + script(*receiver())) == []

    # The old release sends what it did before, and the new one's last instances still mark their euros.
    add(shop, 1, "{}")
    add(shop, 3)
    assert shop.value("SELECT headers FROM acemq.outbox WHERE version = 3") == {"acemq-oldest-reader": 3}
    deploy(shop, *schemas(*VERSIONS), *receiver())
    assert error_of(add, shop, 1, "{}").pgcode == "22023"


def test_a_file_can_end_the_check_in_the_release_that_removes_the_schemas(shop):
    for _ in "new database", "second run":
        assert schema_changes(deploy(shop, STOP_CHECK, *receiver())) == []
        deploy(shop, *schemas(*VERSIONS), *receiver())
    assert lines_for(shop, MEANT, *receiver()) == [STOP_CHECK]
    assert deploy(shop, STOP_CHECK, *receiver()) == deploy(shop, *receiver()) == []
    assert outcomes(shop, 1, 3, payload="{}") == ["acked", "acked"]
    assert call(shop, "schema_stop_check", "paid") is False
    assert error_of(call, shop, "schema_stop_check", None).pgcode == "22004"


@pytest.mark.long_only
def test_in_a_deploy_the_end_of_the_check_is_only_for_that_deploy(lenient, shop):
    audit = receiver("audit", handler=handler(shop, name="audit"))
    deploy(shop, *schemas(*VERSIONS), name="sender")
    deploy(shop, *schemas(CENTS), *audit, name="audit")
    deploy(shop, *schemas(CENTS), *receiver())
    deploy(shop, *receiver())
    deploy(shop, STOP_CHECK, name="sender")
    assert outcomes(shop, 1) == ["postponed"]
    assert outcomes(shop, 1, 3, name="audit") == ["acked", "postponed"]

    assert call(shop, "schema_stop_check", "paid") is True
    assert set(outcomes(shop, 1)) == {"acked"} and error_of(add, shop, 1, "{}").pgcode == "22023"
    assert outcomes(shop, 3, name="audit") == ["postponed"]


@pytest.mark.long_only
@pytest.mark.parametrize("migrated, expected", [(1, ["acked", "postponed"]), (3, ["acked", "acked"])])
def test_a_rollback_keeps_the_versions_and_the_check_of_a_migration(shop, migrated, expected):
    for statement in schemas(*VERSIONS[:migrated]):
        shop.sql("SELECT acemq." + statement)
    deploy(shop, *schemas(*VERSIONS), *receiver())
    assert schema_changes(deploy(shop, *receiver())) == [("kept", "paid")]
    assert error_of(add, shop, 1, "{}").pgcode == "22023"
    assert outcomes(shop, 1, 3) == expected
    assert call(shop, "schema_stop_check", "paid") is True
    assert set(outcomes(shop, 1, 3, payload="{}")) == {"acked"}


HUB = ["declare_exchange('hub')", "bind('billing', 'hub', '#')", "bind_exchange('hub', 'orders', 'paid')"]

# id: (a file that registers "paid", whether its consumer may get the type "paid.v2")
BINDINGS = {
    "bound to another registered type": (receiver(), False),
    "wildcard for another registered type": (receiver(keys=["*"]), False),
    "bound to it": (receiver(keys=BOTH_KEYS), True),
    "wildcard": (receiver(keys=["paid.#"]), True),
    "bound to a key without a schema": (receiver(keys=["paid", "euros"]), True),
    "bound elsewhere": (receiver(keys=[]), True),
    "fanout": ([*receiver(), "declare_exchange('all', 'fanout')", "bind('billing', 'all')"], True),
    "through an exchange": (receiver(keys=[]) + HUB, True),
    "no consumer": (receiver()[:-1], False)}


def test_the_deploy_fails_if_a_consumer_may_get_the_subject(shop):
    for case, (file, may_get_it) in BINDINGS.items():
        file = [*file, *schemas(CENTS)]
        deploy(shop, *NEW_EVENT, *file)
        if may_get_it:
            assert lines_for(shop, ROLLBACK, *file) == ["consumer_defer('billing', 'paid.v2')"], case
        else:
            assert schema_changes(deploy(shop, *file)) == [("removed", "paid.v2")], case
        deploy(shop)


def test_a_wrong_guess_gives_the_handler_nothing_and_the_question_returns_with_the_binding(shop):
    deploy(shop, *schemas(CENTS), *NEW_EVENT, *receiver())
    deploy(shop, *schemas(CENTS), *receiver())
    assert outcomes(shop, 1, key="paid", type="paid.v2") == ["postponed"]

    bound = [*schemas(CENTS), *receiver(keys=BOTH_KEYS)]
    deploy_pasted(shop, ROLLBACK, *bound)
    assert lines_for(shop, MEANT, *bound) == ["schema_stop_check('paid.v2')"]


@pytest.mark.long_only
def test_a_renamed_consumer_or_deploy_and_a_file_that_was_cut_short_change_nothing(lenient, shop):
    shop.sql(without_end(script(*NEW_EVENT, *receiver(keys=BOTH_KEYS))))
    for name, consumer in ("shop", "billing"), ("shop", "invoices"), ("store", "invoices"):
        deploy(shop, *service("billing", consumer, BOTH_KEYS, idempotency_scope="billing"), name=name)
        assert outcomes(shop, 1, key="paid.v2", name=consumer) == ["postponed"]


@pytest.mark.long_only
def test_the_export_rolls_back_as_the_original_does(new_db):
    shop, copy = new_db(), new_db()
    both = [*NEW_EVENT, *receiver(keys=BOTH_KEYS)]
    deploy(shop, *schemas(*VERSIONS), *both)
    deploy(shop, *schemas(CENTS), *both)
    exported = call(shop, "definitions")
    copy.sql(exported)
    assert call(copy, "definitions") == exported
    assert outcomes(copy, 1, 3) == ["acked", "postponed"]
    assert lines_for(copy, MEANT, *schemas(CENTS), *receiver(), unbind("billing", "paid.v2")) == [
        "schema_stop_check('paid.v2')"]


# ---- a version that the file lacks ----

def test_a_dropped_version_must_fit_the_next_one_of_the_file(shop):
    deploy(shop, *receiver("audit", handler=handler(shop, name="audit")), name="audit")
    deploy(shop, *schemas(CENTS, WITH_NOTE, RENAMED, RENAMED | {"minProperties": 1}), *receiver())
    current = [*schemas(WITH_NOTE, first=2), *schemas(RENAMED | {"minProperties": 1}, first=4), *receiver()]
    assert deploy(shop, *current) == []
    assert outcomes(shop, 1, 2) == ["acked", "acked"]

    for name in "shop", "renamed":
        deploy(shop, *current[1:], name=name)
        assert outcomes(shop, 1, 2) == ["postponed", "postponed"]
        assert outcomes(shop, 3, 4, payload='{"cents": 1}') == ["acked", "acked"]
    assert outcomes(shop, 1, name="audit") == ["acked"]
    assert shop.value("SELECT min(error) FROM acemq.held_messages").startswith(UNKNOWN + "1, so version 4 was tried: ")


def test_so_must_one_that_only_another_deploy_has_but_not_that_of_a_migration(shop):
    shop.sql("SELECT acemq." + schemas(CENTS)[0])
    deploy(shop, *schemas(WITH_NOTE, first=2), name="sender")
    deploy(shop, *schemas(RENAMED, first=3), *receiver())
    assert outcomes(shop, 1, 2) == ["acked", "postponed"]


def test_schema_validate_checks_a_skipped_version_against_the_next_one(shop):
    deploy(shop, *schemas(CENTS), *schemas(RENAMED, first=3))
    call(shop, "schema_validate", "paid", '{"cents": 1}', 2)
    assert error_of(call, shop, "schema_validate", "paid", '{"amount": 1}', 2).pgcode == "22023"
    assert error_of(add, shop, 2, '{"cents": 1}').pgcode == "AQ001"


@pytest.mark.extension_only("acemq-relay has every payload checked by SQL")
def test_a_version_that_the_deploy_registers_needs_no_sql(db):
    handler(db)
    deploy(db, *schemas(*VERSIONS), *receiver())
    deploy(db, *schemas(CENTS), *schemas(EUROS, first=3), *receiver())
    db.sql("""CREATE OR REPLACE FUNCTION acemq._received_refusal(
                  deploy text, subject text, version integer, body bytea, envelope text)
              RETURNS acemq._refusal LANGUAGE sql AS $$ SELECT '22023', 'asked about ' || version, '', NULL $$""")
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
    assert outcomes(shop, 3) == ["postponed"]
