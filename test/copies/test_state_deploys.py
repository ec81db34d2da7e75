"""A published view is a definition like the others: in deploys, definitions(), dumps and copies of the database."""

import pytest

from cluster import fetch
from consuming import await_consumer
from copies import restored_copy, second_database
from doctor import await_clean_doctor
from publishing import QUERIES, copy_of, define, drained, live, received, sent

CONSUMER = "state:x:order:1"


def deploy(session, statements="", name="default"):
    return fetch(session, f"SELECT acemq.deploy_begin('{name}'); {statements}"
                          "SELECT action, kind, name FROM acemq.deploy_end()")


@pytest.mark.long_only
def test_a_deploy_adds_changes_and_removes_it(session):
    fetch(session, "SET LOCAL acemq.deploy_strict = on")
    assert deploy(session, define()) == [("added", "state", "x:order:1")]
    assert deploy(session, define()) == []
    assert deploy(session, define(columns={"lines": ["seats"]})) == [("changed", "state", "x:order:1")]
    assert drained(session, "SELECT acemq.test_reset(); INSERT INTO orders VALUES (1)") == [live(1)]

    assert deploy(session, define(name="other")) == [("removed", "state", "x:order:1"), ("added", "state", "x:other:1")]
    assert fetch(session, "SELECT name, moving_from FROM acemq.consumer") == [("state:x:other:1", None)]
    assert deploy(session) == [("removed", "state", "x:other:1")]
    assert sent(session, "INSERT INTO orders VALUES (2)") == fetch(session, "TABLE acemq.topology") == []


@pytest.mark.long_only
def test_a_view_that_returns_without_a_refresh_warns_of_what_it_has_missed(session):
    def warns(statements):
        session.notices.clear()
        deploy(session, statements)
        return "CALL acemq.state_send_all('x', 'order', 'public.order_state', 1)" in "".join(session.notices)

    fetch(session, "SET LOCAL acemq.deploy_strict = on; SET LOCAL acemq.state_auto_refresh = off")
    assert not warns(define())
    drained(session, "INSERT INTO orders VALUES (1)")
    assert [warns(statements) for statements in (define(), "", define(), define() + define(version=2))] == [
        False, False, True, False]


def test_a_pause_outlasts_a_rollback(session):
    deploy(session, define() + f"SELECT acemq.consumer_pause('{CONSUMER}');")
    deploy(session)
    deploy(session, define())
    assert fetch(session, "SELECT paused FROM acemq.consumer") == [(True,)]
    assert fetch(session, "TABLE acemq.former_consumers") == []


def test_a_deploy_keeps_what_another_names_too(session):
    own = "SELECT acemq.declare_queue('q');"
    deploy(session, own + define(), "one")
    deploy(session, define(), "two")
    assert deploy(session, "", "two") == [("kept", "state", "x:order:1")]
    assert deploy(session, own, "one") == [("removed", "state", "x:order:1")]


def test_definitions_recreate_it_under_any_search_path(session):
    stored = ("SELECT to_jsonb(v) - 'fingerprint', to_jsonb(c) - 'id' FROM acemq.state_view v"
              " JOIN acemq.consumer c ON c.name = 'state:' || key ORDER BY key")
    deploy(session, define(tables={**QUERIES, "lines": "SELECT id FROM orders\nWHERE id = changed.order_id -- why?"},
                           columns={"lines": ["seats"]}))
    fetch(session, define(name="it's", version=2, tables={"orders": None, "lines": None})
          + f"SELECT acemq.consumer_alter('{CONSUMER}', max_attempts => 1, concurrency => 2)")
    before, ((script,),) = fetch(session, stored), fetch(session, "SELECT acemq.definitions()")
    assert "acemq.state." not in script and "_state_handle" not in script
    deploy(session, "SELECT acemq.state_drop('x', 'it''s', 2);")
    fetch(session, f"SET LOCAL search_path = ''; {script}")
    assert fetch(session, stored) == before and fetch(session, "SHOW search_path") == [('""',)]


@pytest.mark.long_only
def test_a_copy_of_a_template_can_be_drained(shop):
    shop.sql(define())
    shop.close()
    with second_database(shop, {}, shop.name) as copy:
        assert drained(copy.connect(True), "INSERT INTO orders VALUES (1)") == [live(1)]


@pytest.mark.long_only
def test_a_restored_copy_and_its_original_keep_their_keys_apart(live_shop, relay_settings):
    db = live_shop
    db.sql(define())
    await_consumer(db, CONSUMER, state="consuming")
    db.sql("SELECT acemq.relay_pause()")
    db.await_state("paused")
    db.sql("INSERT INTO orders VALUES (1)")  # its key is in the dump
    with restored_copy(db, relay_settings(db.vhost)) as copy:
        copy.vhost = db.vhost
        session = copy.connect(True)
        fetch(session, "INSERT INTO orders VALUES (2); SELECT acemq.relay_resume()")
        assert "CALL acemq.state_send_all('x', 'order', 'public.order_state', 1)" in "".join(session.notices)
        assert copy_of(received(copy)).keys() == {1, 2}

        db.sql("SELECT acemq.relay_resume(); INSERT INTO orders SELECT generate_series(10, 29)")
        copy.sql("INSERT INTO orders SELECT generate_series(30, 49)")
        assert copy_of(received(db) + received(copy)).keys() == {1, *range(10, 50)}
        await_clean_doctor(copy)
