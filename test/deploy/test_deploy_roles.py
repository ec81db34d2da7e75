"""Who may manage a consumer whose role was renamed or dropped.  No broker is involved."""

import contextlib

import psycopg2
import pytest

from cluster import fetch
from consuming import role
from deploying import add_dead_letter, db_without_broker, script, service

db = db_without_broker
SETS = ("consumer", "topology")
FILE = script(*service("a", dead_letters="table"))
KEEPING = [FILE, "SELECT acemq.consumer_define('billing', 'a', 'handle')",
           "SELECT acemq.consumer_alter('billing', run_as => current_user)",
           script(*service("a", "renamed", idempotency_scope="billing"))]
REMOVING = ["SELECT acemq.consumer_drop('billing')", script()]
LETTERS = "SELECT count(*) FROM acemq.dead_letters"


@contextlib.contextmanager
def renamed(db, name):
    db.sql(f'ALTER ROLE {name} RENAME TO "New {name}"')
    try:
        yield f"New {name}"
    finally:
        db.sql(f'ALTER ROLE "New {name}" RENAME TO {name}')


def deploy_as(db, name):
    fetch(db.connect(True, user=name), FILE)
    assert add_dead_letter(db, "billing", "key")


def assert_manages(db, name):
    with contextlib.closing(db.connect(user=name)) as session:
        for statement in KEEPING + REMOVING:
            fetch(session, statement)
            assert fetch(session, "SELECT run_as FROM acemq.consumers") == [(name,)] * (statement in KEEPING)
            assert fetch(session, LETTERS) == [(1,)], statement
            session.rollback()


def assert_is_refused(db, name):
    with contextlib.closing(db.connect(True, user=name)) as session:
        for statement in KEEPING + REMOVING:
            with pytest.raises(psycopg2.errors.InsufficientPrivilege, match='for consumer "billing"'):
                fetch(session, statement)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_renamed_role_keeps_its_consumer(db):
    with role(db, *SETS) as app, role(db, *SETS) as other, role(db, "admin") as admin:
        deploy_as(db, app)
        with renamed(db, app) as new_name:
            assert_manages(db, new_name)
            assert_is_refused(db, other)
            assert_is_refused(db, admin)
            db.sql(f'GRANT "{new_name}" TO {other}')
            fetch(db.connect(True, user=other), "SELECT acemq.consumer_alter('billing')")
            assert db.value("SELECT run_as FROM acemq.consumers") == new_name
        assert_manages(db, app)


@pytest.mark.long_only
@pytest.mark.both_installs
def test_an_operator_takes_over_from_a_dropped_role(db):
    with role(db, *SETS) as other, role(db, *SETS, "operator") as operator:
        with role(db, *SETS) as app:
            deploy_as(db, app)
            assert_is_refused(db, operator)
        assert_manages(db, operator)
        assert_is_refused(db, other)
        assert fetch(db.connect(True, user=other), LETTERS) == [(0,)]


def test_the_oid_from_another_server_does_not_count(db):
    with role(db, *SETS) as app, role(db, *SETS) as other:
        deploy_as(db, app)
        db.sql("UPDATE acemq.consumer_role SET system_identifier = 1, role = %s::regrole", (other,))
        with renamed(db, app):
            assert_is_refused(db, other)
        fetch(db.connect(True, user=app), FILE)
        with renamed(db, app) as new_name:
            assert_manages(db, new_name)


@pytest.mark.extension_only("sagas need the extension")
def test_a_renamed_role_keeps_its_saga(db):
    define = """SELECT acemq.saga_define('s', '[{"name": "one", "wait": "signal"}]')"""
    with role(db, *SETS) as app:
        fetch(db.connect(True, user=app), define)
        with renamed(db, app) as new_name:
            fetch(db.connect(True, user=new_name), define)
            assert db.value("SELECT run_as FROM acemq.consumers") == new_name
