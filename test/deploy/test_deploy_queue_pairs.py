"""Two consumers of one queue would pass each other's held keys, so both must be unordered.  No broker is involved."""

from collections.abc import Iterator

import pytest

from cluster import Database
from consuming import call, handler
from deploying import LENIENT, deploy, reader, script, service, unordered, without_end
from failures import error_of

pytestmark = pytest.mark.both_installs

BILLING = service("a")
NO_ORDER = """'{"ordered_by": "none"}'"""


@pytest.fixture
def db(module_db: Database) -> Iterator[Database]:
    module_db.sql("BEGIN")
    handler(module_db)
    yield module_db
    module_db.sql("ROLLBACK")


def assert_refused(db: Database, statements: str) -> None:
    db.sql("SAVEPOINT refused")
    error = error_of(db.sql, f"{statements}; SET CONSTRAINTS ALL IMMEDIATE")
    db.sql("ROLLBACK TO refused")
    assert error.pgcode == "42710" and '"ordered_by": "none"' in error.diag.message_hint, error.pgerror


def competing(db: Database) -> str | None:
    return db.value("""SELECT CASE WHEN NOT ok THEN detail || hint END FROM acemq.doctor()
                       WHERE "check" = 'competing consumers'""")


def pair(queue: str = "a", second: str = "helper", **options: object) -> list[str]:
    return service(queue, **options) + service(queue, second, idempotency_scope="helper", **options)


def store_pair(db: Database, changes: str) -> None:
    """As an earlier release has accepted it."""
    deploy(db, *pair(ordered_by="none"))
    db.sql(f"UPDATE acemq.consumer SET {changes}")


def test_a_second_consumer_is_refused_if_either_is_ordered(db: Database) -> None:
    assert_refused(db, script(*pair()))
    for first, second in [(BILLING, "consumer_define('second', 'a', 'handle')"),
                          (BILLING, "consumer_create('second', 'a', 'handle')"),
                          (BILLING, f"consumer_define('second', 'a', 'handle', {NO_ORDER})"),
                          (unordered("a"), "consumer_create('second', 'a', 'handle', ordered_by => 'id')"),
                          (BILLING + service("b", "second", []), "consumer_define('second', 'a', 'handle')")]:
        deploy(db, *first)
        file = script(*first, second)
        for statements in f"SELECT acemq.{second}", LENIENT + file, LENIENT + without_end(file):
            assert_refused(db, statements)
        assert_refused(db, script(second, name="another service"))


def test_unordered_consumers_share_a_queue_until_one_asks_for_order(db: Database) -> None:
    deploy(db, *pair(ordered_by="none"))
    assert competing(db) is None
    assert_refused(db, "SELECT acemq.consumer_alter('helper', ordered_by => 'id')")
    assert_refused(db, script(*pair()))


def test_a_consumer_is_renamed_and_two_change_their_queues(db: Database) -> None:
    deploy(db, *BILLING)
    deploy(db, *service("a", "invoices", idempotency_scope="billing"))
    db.sql("SELECT acemq.consumer_drop('invoices'), acemq.consumer_define('billing', 'a', 'handle')")
    deploy(db, *BILLING, *service("b", "shipping", ["paid"]))
    db.sql(LENIENT + script(*service("b"), *service("a", "shipping", ["paid"])))
    assert competing(db) is None


def test_a_removed_consumer_does_not_return_beside_another(db: Database) -> None:
    deploy(db, *BILLING)
    deploy(db)
    deploy(db, *service("a", "second"))
    assert_refused(db, LENIENT + script(*BILLING, *service("a", "second")))


def test_a_stream_has_any_number_of_readers(db: Database) -> None:
    db.sql(LENIENT + script(*reader("one"), *reader("two")))
    assert competing(db) is None


@pytest.mark.parametrize("stored", [
    pytest.param("given_options = '{}', ordered_by = 'header:ordering-key', on_error = 'hold'", id="4.0.0"),
    pytest.param("given_options = NULL", id="before the default order")])
def test_a_stored_pair_still_deploys_and_is_reported(db: Database, stored: str) -> None:
    store_pair(db, stored)
    deploy(db, *pair())
    assert 'queue "a" has the consumers "billing", "helper"' in competing(db) and "concurrency" in competing(db)

    call(db, "consumer_alter", "helper", max_attempts=3)
    deploy(db, *pair(second="renamed"))
    deploy(db, *pair("b", "renamed"))
    assert_refused(db, "SELECT acemq.consumer_define('third', 'b', 'handle')")

    call(db, "consumer_alter", "billing", ordered_by="none")
    assert competing(db)
    call(db, "consumer_alter", "renamed", ordered_by="none")
    assert competing(db) is None
