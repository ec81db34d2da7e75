"""The file and the squash of migration-tools.md, and its rollback by rollbacks.md, as they are printed."""

import os
import subprocess

import pytest

from checks import await_until
from consuming import WAIT, await_consumer, call
from failures import error_of
from managed import installed_database
from manual import code_block, edited

pytestmark = pytest.mark.long_only

PAGE = "deploys/migration-tools.md"
ROLLBACKS = "deploys/rollbacks.md"
TABLES = code_block(PAGE, containing="CREATE TABLE sales")
DEFINITIONS = code_block(PAGE, "sql", containing="deploy_end")
TRY_BEGIN = code_block(PAGE, "plpgsql", "Deploy when an instance starts")
CHECK = code_block(ROLLBACKS, "sh", "If instances deploy when they start")
SQUASH = code_block(PAGE, "sh", "Squash migrations")

# The lines that the rollback adds, written for the DO statement and the consumer of this file.
LINES = "\n".join(edited(edited(line, "SELECT", "PERFORM"), "ledger", "billing")
                  for line in code_block(ROLLBACKS, "sql", containing="consumer_defer").splitlines()
                  if "order.refunded" in line)

SUBSCRIBER = "PERFORM acemq.declare_queue('shipping'), acemq.bind('shipping', 'orders', 'order.placed');"
ROLE = "page_migrator"


def definitions(version, more=""):
    text = edited(DEFINITIONS, "PERFORM acemq.deploy_begin('shop');", edited(TRY_BEGIN, ", 1)", f", {version})"))
    return edited(text, "FOR change IN", f"{more} FOR change IN")


def admit_role(db):
    db.sql(f"SELECT acemq.grant_access('{ROLE}', 'admin'); GRANT CREATE ON SCHEMA public TO {ROLE}")


@pytest.fixture
def shell(db, tmp_path):
    """Runs a script in a project with these definitions, as a role that has only the set admin."""
    def run(script, file="", **variables):
        (tmp_path / "db/acemq_definitions.sql").write_text(file)
        url = f"postgres:///{db.name}"
        return subprocess.run(["sh", "-c", script], cwd=tmp_path, capture_output=True, text=True, timeout=WAIT, env={
            **db.cluster.environment(), "PATH": f"{db.cluster.bin}:{os.defpath}", "PGUSER": ROLE,
            "DATABASE_URL": url, "DIRECT_DATABASE_URL": url, **variables})

    (tmp_path / "db").mkdir()
    db.sql(f"CREATE ROLE {ROLE} LOGIN")
    admit_role(db)
    yield run
    db.sql(f"DROP OWNED BY {ROLE} CASCADE; DROP ROLE {ROLE}")


def deploy(db, file):
    db.sql(file)
    call(db, "topology_wait", "1 min")


def sell(db):
    """Returns the subscriber's backlog."""
    db.sql("""WITH sale AS (INSERT INTO sales (total) VALUES (1) RETURNING id)
              SELECT acemq.outbox_add('orders', 'order.placed', to_jsonb(sale)) FROM sale""")
    call(db, "outbox_sweep", "1 min")
    return db.vhost.count("shipping")


def await_counted_backlog(db):
    await_until(lambda: db.sql("SELECT FROM acemq.queues WHERE name = 'shipping' AND messages > 0"), WAIT)


def test_a_release_is_rolled_back_and_goes_out_again(db, shell):
    refunds = "PERFORM acemq.bind('billing', 'orders', 'order.refunded');"
    release, rollback, again = definitions(2, refunds), definitions(3, LINES), definitions(4, refunds)
    deploy(db, TABLES + definitions(1))
    deploy(db, release)
    assert shell(CHECK, release).returncode == 0

    error = error_of(db.sql, definitions(3)).pgerror
    assert all(line.replace("PERFORM", "SELECT") in error for line in LINES.splitlines())
    for _instance in range(2):
        deploy(db, rollback)
    assert shell(CHECK, rollback).returncode == 0
    call(db, "outbox_add", "orders", "order.refunded", '{"id": 7}')
    await_consumer(db, "billing", rejected=1)

    deploy(db, release)
    skipped = shell(CHECK, release)
    assert skipped.returncode == 1 and "version 2, but the database has 3" in skipped.stderr
    assert db.sql("SELECT awaits_release FROM acemq.held_messages") == [(True,)]

    assert shell(CHECK, again).returncode == 1
    deploy(db, again)
    assert shell(CHECK, again).returncode == 0
    await_consumer(db, "billing", acked=1)


def test_a_sql_subscriber_misses_nothing_through_a_rollback(db):
    subscriber = SUBSCRIBER + "PERFORM acemq.consumer_define('shipping', 'shipping', 'ship');"
    db.sql(TABLES + "CREATE FUNCTION ship(jsonb) RETURNS void LANGUAGE sql AS ''")
    deploy(db, definitions(2, subscriber))
    call(db, "consumer_pause", "shipping")
    await_consumer(db, "shipping", state="paused")
    sell(db)
    await_counted_backlog(db)
    assert "omits binding" in error_of(db.sql, definitions(3)).pgerror
    deploy(db, definitions(3, SUBSCRIBER))
    assert sell(db) == 2
    deploy(db, definitions(4, subscriber))
    await_consumer(db, "shipping", state="paused")
    call(db, "consumer_resume", "shipping")
    await_consumer(db, "shipping", acked=2)


def test_the_check_fails_if_it_cannot_compare(db, shell):
    file = definitions(20270102120000)
    assert shell(CHECK, DEFINITIONS).returncode and shell(CHECK, file).returncode
    db.sql(TABLES + file)
    assert shell(CHECK, file, DATABASE_URL=f"postgresql+psycopg:///{db.name}").returncode == 0
    for url in ("", "postgres:///missing"):
        assert shell(CHECK, file, DATABASE_URL=url, PGDATABASE=db.name).returncode


def test_squashed_migrations_build_a_database_that_is_not_fenced(db, shell, install, tmp_path):
    history = "CREATE TABLE schema_migrations (version text);"
    handler = "CREATE FUNCTION ship(acemq.message) RETURNS void LANGUAGE sql AS '';"
    db.cluster.sql(history + TABLES + handler, dbname=db.name, user=ROLE)
    done = shell(SQUASH)
    assert done.returncode == 0, done.stderr
    with installed_database(db.cluster, "squashed", install) as new:
        admit_role(new)
        baseline = (tmp_path / "db/baseline.sql").read_text()
        new.cluster.sql(f"{history} {baseline} ALTER TABLE sales ADD note text; {DEFINITIONS}",
                        dbname=new.name, user=ROLE)
        assert not new.value("SELECT acemq._is_fenced()")
        new.sql("""SELECT ship(NULL), acemq.outbox_add('orders', 'order.placed', '{"id": 7}'), acemq.test_drain()""")
        assert new.sql("TABLE invoices") == [(7,)]
