"""A consumer that would no longer recognise the messages that it has handled.  No broker is involved."""

import pytest

from consuming import call, handler
from deploying import STRICT, assert_warns, db_without_broker, deploy, script, service, warnings_of

pytestmark = pytest.mark.usefixtures("lenient")
db = db_without_broker
AGAIN = "may handle a message again"


def store(db, prefix, first, last=None, lasts="1 day"):
    db.sql("INSERT INTO acemq.idempotency SELECT %s || n, 'CONFIRMED', NULL, now(), now() + %s"
           " FROM generate_series(%s, %s) n", (prefix, lasts, first, last or first))


def assert_each_way_warns(db, option, value, *texts):
    lines = service("a", **{"idempotency_scope": db.value("SELECT idempotency_scope FROM acemq.consumer"),
                            option: value})
    for statements in (script(*lines), f"SELECT acemq.{lines[-1]}",
                       f"SELECT acemq.consumer_alter('billing', {option} => '{value}')"):
        assert_warns(db, f"BEGIN; {statements}; ROLLBACK", *texts)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_new_scope_warns_while_it_lacks_keys(db):
    for old, new in ("old", "billing"), ("", "new"), ("old", ""), ("a%", "a%:b"):
        old_prefix, new_prefix = (scope + ":" * bool(scope) for scope in (old, new))
        db.sql("DELETE FROM acemq.idempotency")
        deploy(db, *service("a", idempotency_scope=old))
        assert_each_way_warns(db, "idempotency_scope", new)
        store(db, old_prefix, 0, lasts="-1 s")  # a consumer's key counts until it is purged
        assert_each_way_warns(db, "idempotency_scope", new, AGAIN)
        store(db, old_prefix, 1, 8)
        store(db, new_prefix, 0, 7)
        assert_each_way_warns(db, "idempotency_scope", new, AGAIN)
        store(db, new_prefix, 8)
        assert_each_way_warns(db, "idempotency_scope", new)


@pytest.mark.long_only
def test_the_newest_keys_are_among_those_that_are_compared(db):
    deploy(db, *service("a"))
    for prefix in "billing:", "new:":
        store(db, prefix, 1, 12000)
    assert_each_way_warns(db, "idempotency_scope", "new")
    store(db, "billing:z", 1)
    assert_each_way_warns(db, "idempotency_scope", "new", AGAIN)


def test_another_idempotency_key_warns_while_there_are_keys(db):
    deploy(db, *service("a"))
    store(db, "billing2:", 1)
    assert_each_way_warns(db, "idempotency_key", "payload:n")
    store(db, "billing:", 1)
    assert_each_way_warns(db, "idempotency_key", "payload:n", AGAIN)
    assert_warns(db, script(*service("a", "renamed", idempotency_scope="billing", idempotency_key="payload:n")), AGAIN)


def test_a_consumer_that_comes_back_with_another_scope(db):
    deploy(db, *service("a", idempotency_scope="old"))
    store(db, "old:", 1)
    deploy(db)
    assert_warns(db, script(*service("a")), AGAIN)


def test_a_scope_with_the_keys_of_a_removed_consumer(db):
    handler(db, name="other")
    deploy(db, *service("a"), *service("b", "audit", handler="other"))
    deploy(db, *service("a"))
    assert_each_way_warns(db, "idempotency_scope", "audit")
    store(db, "audit:", 1)
    assert_each_way_warns(db, "idempotency_scope", "audit", "skips the messages")


def test_a_scope_is_retired_while_the_other_consumer_adds_keys(db):
    shared, retired = (script(*service("a"), *service("b", "payments", ["paid"], idempotency_scope=scope))
                       for scope in ("billing", "payments"))
    db.sql(shared)
    store(db, "billing:", 1, 2)
    store(db, "payments:", 1)
    call(db, "consumer_pause", "payments")
    assert_warns(db, f"BEGIN; {retired}; ROLLBACK", AGAIN)
    store(db, "payments:", 2)
    store(db, "billing:", 3)
    db.sql(STRICT + retired)

    store(db, "payments:", 4)
    assert_warns(db, shared, AGAIN)


def test_the_hints_on_a_shared_scope_agree(db):
    def file(scope):
        return script(*service("a"), *service("b", "mail", handler="other", idempotency_scope=scope))

    handler(db, name="other")
    (shared,) = warnings_of(db, file("billing"))
    store(db, "billing:", 1)
    (changed,) = warnings_of(db, f"BEGIN; {file('mail')}; ROLLBACK")
    assert "keep the option" not in changed.lower()
    assert "copy the keys" in shared and "copy the keys" in changed
    store(db, "mail:", 1)
    assert_warns(db, file("mail"))
    assert_warns(db, file("third"), 'keep the option "idempotency_scope": "mail"')
