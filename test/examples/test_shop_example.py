"""The commands in the README of examples/shop, and its rollback.  test/docs/test_guide.py runs its other files."""

import os
import re
import subprocess

import pytest

from checks import await_until
from failures import error_of
from pages import SHOP, blocks

pytestmark = pytest.mark.both_installs


@pytest.fixture(autouse=True)
def without_the_role_afterwards(db):
    yield
    db.sql("DROP OWNED BY shop_handlers; DROP ROLE shop_handlers")


def follow_the_readme(db):
    (block,) = blocks(SHOP / "README.md")
    environment = {"PATH": f"{db.cluster.bin}:{os.environ['PATH']}", **db.cluster.environment(db.name)}
    done = subprocess.run(["sh", "-ec", "\n".join(block.lines)], cwd=SHOP, env=environment, capture_output=True,
                          text=True, timeout=120)
    if db.is_plain:
        db.serve("shop_handlers")
    return done


def test_an_order_is_billed(db):
    done = follow_the_readme(db)
    assert done.returncode == 0, done.stderr
    await_until(lambda: db.sql("SELECT euros, recipient FROM invoices, mails") == [(30, "acme")], 60)


@pytest.mark.long_only
def test_the_deploy_fails_if_the_broker_refuses_it(db):
    db.vhost.declare_exchange("shop", "fanout")
    done = follow_the_readme(db)
    assert done.returncode != 0 and "refused" in done.stderr


@pytest.mark.long_only
def test_a_refund_waits_through_the_rollback(db):
    def text(name):
        return (SHOP / "db" / name).read_text()

    assert follow_the_readme(db).returncode == 0
    await_until(lambda: db.sql("TABLE invoices"), 60)
    db.sql(text("5_refunds.sql") + text("definitions_v3.sql"))
    error = error_of(db.sql, text("definitions.sql")).diag.message_primary
    db.sql("ROLLBACK")
    added = set(re.findall("SELECT.*", text("definitions_rollback.sql"))) - set(text("definitions.sql").splitlines())
    assert len(added) == 3 and all(line in error for line in added)

    db.sql(text("definitions_rollback.sql"))
    db.sql("""SELECT acemq.outbox_add('shop', 'order.refunded', '{"id": 1}')""")
    await_until(lambda: db.sql("SELECT awaits_release FROM acemq.held_messages") == [(True,)], 60)
    db.sql(text("definitions_v3.sql"))
    await_until(lambda: db.sql("TABLE credit_notes") == [(1,)], 60)
