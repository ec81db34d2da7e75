"""The rules of deploy_try_begin.  No broker is involved; test_deploy_rollouts.py has the traffic."""

import concurrent.futures
import itertools

import pytest

from cluster import fetch
from consuming import await_lock_wait, call, role
from deploying import (SAGA, STRICT, assert_warns, db_without_broker, declared, deploy, script, service, versioned,
                       warnings_of)
from failures import error_of

db = db_without_broker
pytestmark = [pytest.mark.both_installs, pytest.mark.usefixtures("lenient")]


def release(version, name="shop"):
    return versioned(version, f"declare_queue('{name}{version}')", name=name)


def row_versions(db):
    tables = db.sql("SELECT tablename FROM pg_tables WHERE schemaname = 'acemq'")
    return {table: db.sql(f"SELECT ctid, xmin FROM acemq.{table} ORDER BY 1") for (table,) in tables}


def test_a_lower_version_only_warns_whichever_role_runs_it(db):
    with role(db, "topology") as new, role(db, "consumer") as old:
        assert_warns(db, f"SET ROLE {new}; {STRICT} {release(20270102120000)}")
        before = row_versions(db)
        assert_warns(db, f"SET ROLE {old}; {STRICT} {release(9)}",
                     'version 9 of deploy "shop" is skipped, because version 20270102120000 has run')
        assert row_versions(db) == before
    assert_warns(db, f"{STRICT} {release(9)}; {release(-1, 'mail')}", "is skipped")
    assert declared(db) == {"shop20270102120000", "mail-1"}


def test_deploy_begin_forgets_the_version_of_its_name(db):
    db.sql(f"{release(70)}; {release(70, 'mail')}")
    assert_warns(db, STRICT + script("declare_queue('repaired')"))
    db.sql(f"BEGIN; {release(80)}; ROLLBACK")
    db.sql(f"{release(7)}; {release(7, 'mail')}")
    assert declared(db) == {"shop7", "mail70"}


def test_wrong_calls(db):
    db.sql(release(2))
    for calls, state in [("deploy_try_begin(NULL, 1)", "22004"), ("deploy_try_begin('shop', NULL)", "22004"),
                         ("deploy_try_begin('', 1)", "22023"),
                         ("deploy_begin(), acemq.deploy_try_begin('shop', 3)", "25001"),
                         ("deploy_try_begin('shop', 1), acemq.declare_queue('q'); SELECT acemq.deploy_end()", "25P01")]:
        assert error_of(db.sql, f"SELECT acemq.{calls}", with_hint=True).pgcode == state
    assert declared(db) == {"shop2"}
    assert "may have been committed" in error_of(call, db, "deploy_end").diag.message_detail


@pytest.mark.long_only
def test_a_removal_needs_a_new_version(db):
    base = service("a")[:2]
    extras = {"exchange": "declare_exchange('e')", "queue": "declare_queue('q')", "binding": service("a")[2],
              "consumer": service("a")[3], **({} if db.is_plain else {"saga": SAGA})}
    for version, (kind, extra) in enumerate(extras.items()):
        small, large = versioned(version, *base), versioned(version, *base, extra)
        # The consumer's file lacks the binding of the file before it.
        assert_warns(db, f"{small}; {large}; {large}", *["omits binding"] * (kind == "consumer"))
        error = error_of(db.sql, STRICT + small)
        assert error.pgcode == "55000" and f'deploy "shop" removes {kind} "' in error.pgerror
        assert_warns(db, small, f"its version is still {version}", *["omits binding"] * (kind == "binding"))
        assert_warns(db, f"{small}; {large}")


@pytest.mark.long_only
def test_a_repeated_file_does_not_warn_while_a_consumer_moves(db):
    for version, queue in enumerate("abacb"):
        file = versioned(version, *service(queue, ordered_by="routing_key"))
        db.sql(file)
        assert_warns(db, file)


def test_handing_a_definition_back_is_no_removal(db):
    deploy(db, "declare_queue('shop1')", name="other")
    assert_warns(db, f"{release(1)}; {versioned(1)}", "takes definitions", "is kept for deploy")
    assert declared(db) == {"shop1"}


@pytest.mark.extension_only("sagas")
def test_a_repeated_file_may_remove_the_saga_that_it_had_to_keep(db):
    db.sql(f"{versioned(1, SAGA)}; SELECT acemq.saga_start('s', '{{}}')")
    assert 'removes saga "s"' in error_of(db.sql, STRICT + versioned(1)).pgerror
    assert "its version" not in str(warnings_of(db, f"{versioned(2)}; {versioned(2)}"))
    assert db.sql("SELECT name FROM acemq.consumer") == [("saga:s",)]
    db.sql("DELETE FROM acemq.saga_run; DELETE FROM acemq.outbox")
    assert_warns(db, STRICT + versioned(2))
    assert db.sql("TABLE acemq.consumer") == []


@pytest.mark.long_only
def test_instances_that_start_together(db):
    """None stands for deploy_begin."""
    first, second = db.connect(), db.connect()
    levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
    pairs = [(2, 3), (3, 2), (2, 2), (2, None), (None, 2)]
    for n, (level, has_run, pair) in enumerate(itertools.product(levels, [False, True], pairs)):
        name = f"d{n}."
        first.isolation_level = second.isolation_level = level
        files = [release(version, name) if version else script(name=name) for version in pair]
        if has_run:
            db.sql(release(1, name))
        fetch(first, files[0])
        if has_run:
            fetch(second, f"SET LOCAL lock_timeout = '10 s'; {release(0, name)}")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(fetch, second, files[1])
            await_lock_wait(db, "client backend")
            first.commit()
        if level == "READ COMMITTED":
            waiting.result()
        else:
            assert error_of(waiting.result).pgcode == "40001"
            second.rollback()
            fetch(second, files[1])
        second.commit()
        db.sql(release(0, name))
        highest = max(filter(None, pair)) if pair[1] else 0
        assert {queue for queue in declared(db) if queue.startswith(name)} == {f"{name}{highest}"}, (level, pair)


@pytest.mark.long_only
def test_only_a_dump_with_rows_keeps_the_version(db, new_db):
    db.sql(release(2))
    server = db.cluster
    address = ("-h", server.sockets, "-p", str(server.port))
    with role(db, "backup") as backup:
        for options, queue in ([], "shop2"), (["--schema-only"], "shop1"):
            dump = server.run("pg_dump", *address, "-U", backup, "--no-acl", *options, db.name)
            copy = new_db(with_acemq=False)
            server.run("psql", *address, "-Xq1", "-vON_ERROR_STOP=1", "-f", server.secret_file("dump.sql", dump),
                       copy.name)
            copy.sql(release(1))
            assert declared(copy) == {queue}
