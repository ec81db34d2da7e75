"""The commands in the README of examples/shop.  test/docs/test_guide.py runs its other files."""

import os
import subprocess

import pytest

from checks import await_until
from pages import SHOP, blocks

pytestmark = pytest.mark.both_installs


def follow_the_readme(db):
    (block,) = blocks(SHOP / "README.md")
    environment = {"PATH": f"{db.cluster.bin}:{os.environ['PATH']}", **db.cluster.environment(db.name)}
    return subprocess.run(["sh", "-ec", "\n".join(block.lines)], cwd=SHOP, env=environment, capture_output=True,
                          text=True, timeout=120)


def test_an_order_is_billed(db):
    done = follow_the_readme(db)
    assert done.returncode == 0, done.stderr
    await_until(lambda: db.sql("SELECT euros, recipient FROM invoices, mails") == [(30, "acme")], 60)


@pytest.mark.long_only
def test_the_deploy_fails_if_the_broker_refuses_it(db):
    db.vhost.declare_exchange("shop", "fanout")
    done = follow_the_readme(db)
    assert done.returncode != 0 and "refused" in done.stderr
