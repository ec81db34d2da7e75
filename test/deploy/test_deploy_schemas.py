"""JSON schemas through releases and rollbacks: no handler gets a version that it cannot read."""

import contextlib
import concurrent.futures
import json

import pytest

from checks import await_until
from cluster import fetch
from consuming import await_awaiting, await_consumer, await_effects, await_lock_wait, call, handler, publish
from deploying import MEANT, ROLLBACK, changes, deploy, deploy_pasted, script, without_end
from failures import error_of
from schema_releases import (CENTS, EUROS, UNKNOWN, VERSIONS, WITH_NOTE, Releases, add, history_of, level, outcomes,
                             receiver, schemas)

pytestmark = pytest.mark.both_installs


@pytest.mark.quick
def test_a_receiver_that_is_rolled_back_no_longer_takes_the_newer_version(db):
    def send(version):
        publish(db, {"amount": 50}, "paid", "orders", headers={"x-acemq-version": version})

    handler(db)
    deploy(db, *schemas(*VERSIONS), *receiver())
    await_consumer(db, "billing", state="consuming")
    send(3)
    await_effects(db, 1)
    stored = db.sql("TABLE acemq.schema_registry")

    (row,) = deploy(db, *schemas(CENTS, WITH_NOTE), *receiver())
    assert row[:3] == ("changed", "schema", "paid") and "wait" in row[3]
    for version in 3, 2, 1:
        send(version)
    assert [row["version"] for row in await_effects(db, 3)] == [3, 2, 1]
    add(db, 3)  # as a sender's instance that is still running
    assert all(error.startswith(UNKNOWN + "3") for error in await_awaiting(db, 2))
    assert db.sql("TABLE acemq.schema_registry") == stored

    assert deploy(db, *schemas(*VERSIONS), *receiver()) == []
    assert [row["version"] for row in await_effects(db, 5)[3:]] == [3, 3]


@pytest.mark.long_only
def test_a_consumer_knows_what_its_own_deploy_names_and_what_none_has_named(new_db):
    db = new_db()
    deploy(db, *schemas(CENTS, WITH_NOTE), *receiver())
    deploy(db, *schemas(WITH_NOTE, first=2), *receiver())
    deploy(db, *schemas(*VERSIONS), name="sender")
    db.sql("SELECT acemq." + schemas(EUROS | {"title": "from a migration"}, first=4)[0])
    deploy(db, *receiver("audit", handler=handler(db, name="audit")), name="audit")
    assert outcomes(db, 1, 2, 3, 4) == ["acked", "acked", "postponed", "acked"]
    assert outcomes(db, 1, 2, 3, 4, name="audit") == ["acked"] * 4


@pytest.mark.long_only
def test_at_full_a_rolled_back_receiver_takes_only_what_it_can_read(new_db):
    db = new_db()
    deploy(db, level("backward"), *schemas(*VERSIONS), *receiver())
    (row,) = deploy(db, level("full"), *schemas(CENTS), *receiver())
    assert row[:3] == ("changed", "schema", "paid")
    assert outcomes(db, 1, 2, 3) == ["acked", "acked", "postponed"]


@pytest.mark.long_only
def test_a_subject_that_no_deploy_names_any_more_is_not_checked(new_db):
    db = new_db()
    typo = schemas({"required": ["amonut"]}, {"required": ["amonut", "id"]})
    deploy(db, *typo, *receiver())
    deploy(db, *typo[:1], name="other")
    assert changes(deploy(db, name="other")) == [("kept", "schema", "paid")]
    assert error_of(add, db, 1).pgcode == "22023"

    assert deploy_pasted(db, MEANT, *receiver()) == []
    assert outcomes(db, 1, 2, 3) == ["acked"] * 3
    assert deploy(db, *receiver()) == []

    db.sql("SELECT acemq." + typo[0])
    assert deploy(db, *receiver()) == []
    assert [error_of(add, db, version).pgcode for version in (1, 2, 3)] == ["22023", "22023", "AQ001"]


def test_a_file_that_was_cut_short_removes_no_schema(new_db, lenient):
    db = new_db()
    deploy(db, *schemas(CENTS), *receiver())
    db.sql(without_end(script(*receiver())))
    assert error_of(add, db, 1, "{}").pgcode == "22023"
    db.sql(without_end(script(*schemas(*VERSIONS), *receiver())))
    assert outcomes(db, 3) == ["acked"]
    deploy(db, *schemas(CENTS), *receiver())
    assert outcomes(db, 3) == ["postponed"]


@pytest.mark.long_only
def test_the_export_names_the_schemas_of_each_deploy(new_db):
    db, copy = new_db(), new_db()
    deploy(db, *schemas(*VERSIONS), name="sender")
    deploy(db, *schemas(CENTS), *receiver())
    for target in db, copy:
        target.sql(db.value("SELECT acemq.definitions()"))
        assert outcomes(target, 1, 3) == ["acked", "postponed"]


def test_a_renamed_deploy_keeps_no_subject_checked(new_db):
    db = new_db()
    for name in "shop", "store":
        deploy(db, *schemas(CENTS), *receiver(), name=name)
    assert ("removed", "schema", "paid") in changes(deploy_pasted(db, ROLLBACK, *receiver(), name="store"))


def test_a_subject_that_one_deploy_names_while_another_omits_it_is_checked(new_db):
    db = new_db()
    deploy(db, *schemas(CENTS))
    omitting, naming = db.connect(), db.connect(True, application_name="naming")
    fetch(omitting, script())
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(fetch, naming, script(*schemas(CENTS), name="other"))
        await_lock_wait(db, "naming")
        omitting.commit()
        waiting.result()
    assert error_of(add, db, 1, "{}").pgcode == "22023"


@pytest.mark.long_only
def test_a_drain_goes_on_after_the_deploy_that_names_the_version(new_db):
    db = new_db()
    ordered = receiver(ordered_by="payload:amount")
    deploy(db, *schemas(*VERSIONS), name="sender")
    deploy(db, *schemas(CENTS), *ordered)
    assert outcomes(db, 3, 1) == ["postponed"]
    assert db.sql("SELECT ordering_key, version, awaits_release FROM acemq.held_messages ORDER BY id") == [
        ("50", 3, True), ("50", 1, False)]
    deploy(db, *schemas(CENTS, WITH_NOTE), *ordered)
    assert outcomes(db) == []
    deploy(db, *schemas(*VERSIONS), *ordered)
    assert outcomes(db) == ["acked", "acked"]


# ---- the header acemq-oldest-reader ----

def oldest_readers(db, *versions):
    ids = [add(db, version) for version in versions]
    found = dict(db.sql("SELECT message_id, headers -> 'acemq-oldest-reader' FROM acemq.outbox"))
    return [found[message_id] for message_id in ids]


def test_a_message_names_the_oldest_version_from_which_all_can_read_it(new_db):
    db = new_db()
    patterned = [CENTS | {"properties": CENTS["properties"] | {"note": {"type": "string", "pattern": pattern}}}
                 for pattern in ("^a", "^b")]
    deploy(db, *schemas(*patterned, EUROS, EUROS | {"title": "4"}, CENTS | {"maxProperties": 9}))
    assert oldest_readers(db, 1, 2, 3, 4, 5) == [None, None, 3, 3, None]
    assert db.value("SELECT headers FROM acemq.outbox WHERE version = 2") is None

    db.sql("""DELETE FROM acemq.outbox;
              SELECT acemq.outbox_add_many('orders', 'paid', ARRAY['{"amount": 1}'::jsonb], version => 4,
                                           headers => '{"a": 1, "acemq-oldest-reader": 1}'),
                     acemq.schedule_in('1 h', 'orders', 'paid', '{"amount": 1}', version => 4,
                                       headers => '{"a": 1}')""")
    assert db.sql("SELECT headers FROM acemq.outbox") == [({"a": 1, "acemq-oldest-reader": 3},)] * 2

    # Version 1 could read it, but a receiver may be at version 6.
    db.sql("SELECT acemq." + schemas(CENTS | {"required": ["amount", "id"]}, first=6)[0])
    db.sql("SELECT acemq." + schemas(CENTS, first=8)[0])
    assert oldest_readers(db, 8) == [8]


def test_the_oldest_reader_follows_the_registry(new_db):
    db = new_db()
    deploy(db, *schemas(EUROS, first=3))
    assert oldest_readers(db, 3) == [None]
    deploy(db, *schemas(EUROS, first=3), *schemas(CENTS))
    assert oldest_readers(db, 3) == [3]
    call(db, "schema_correct", "paid", 1, json.dumps(EUROS | {"title": "1"}))
    assert oldest_readers(db, 3) == [None]

    # As a library does.
    db.sql("""INSERT INTO acemq.schema_registry
              SELECT 9, 'paid', 4, 'json-schema', '{}', encode(sha256('{}'), 'hex'), now()""")
    deploy(db, *schemas({}, first=4))
    assert oldest_readers(db, 4) == [4]
    db.sql("UPDATE acemq.validator_detail SET oldest_reader = NULL, compared_with = NULL")  # as after an upgrade
    deploy(db, *schemas({}, first=4))
    assert oldest_readers(db, 4) == [4]


# ---- two databases ----

@pytest.mark.long_only
def test_at_full_an_optional_field_passes_in_any_order_and_euros_wait(db, shop):
    releases = Releases(shop, db, history_of(["compatible", "breaking"]), ordered_by="routing_key")
    for sends, reads in (2, 1), (2, 2), (2, 1), (1, 1), (1, 2), (2, 2), (1, 2):
        releases.release_sender(sends)
        releases.release_receiver(reads)
        releases.send()
        assert releases.settle() == 0

    releases.release_sender(3)
    releases.send(2)
    assert releases.settle() == 2
    assert db.value("SELECT min(error) FROM acemq.held_messages").startswith(UNKNOWN + "3")
    releases.release_receiver(3)
    releases.check_all_are_booked()


@pytest.mark.extension_only("only its handler processes learn of a deploy from a trigger")
def test_a_deploy_that_is_visible_before_it_is_announced_gives_the_old_handler_nothing_new(db, shop):
    """A commit is announced a moment after it shows.  Without the triggers, that moment lasts."""
    releases = Releases(shop, db, history_of(["breaking"]))
    releases.release_receiver(2)
    releases.release_receiver(1)
    for table, trigger in db.sql("SELECT tgrelid::regclass::text, tgname FROM pg_trigger"
                                 " WHERE tgfoid = 'acemq._consumers_changed'::regproc"):
        db.sql(f"ALTER TABLE {table} DISABLE TRIGGER {trigger}")
    releases.release_sender(1)
    releases.send(3)
    assert releases.settle() == 0

    releases.release_sender(2)
    with contextlib.closing(db.connect()) as blocker:
        fetch(blocker, "LOCK acemq.idempotency IN SHARE MODE")
        releases.send()
        await_until(lambda: db.sql("SELECT FROM pg_locks WHERE relation = 'acemq.idempotency'::regclass"
                                   " AND NOT granted"), what="the call has begun, and waits before its check")
        deploy(db, *releases.file(2), *receiver(handler="book_2"))
    assert releases.settle() == 0 and releases.misread() == []
