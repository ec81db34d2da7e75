"""The guide builds its shop on both installs, page by page in one psql session.

Its blocks have the markers of test_examples.py, and ```sql extension or ```sql plain for one install. A block whose
first line is "-- db/NAME" quotes that file of examples/shop.
"""

import contextlib
import re
import shutil

import pytest

from cluster import Cluster, Database
from managed import Relay, script
from page_runner import run_block
from pages import SHOP, TOP, blocks, files, is_run, text_of
from psql import Psql

GUIDE = files("docs/guide/*.md")


def works_on_managed_servers(page):
    return re.search(r"^\*Managed servers: (yes|no)", text_of(page), re.M).group(1) == "yes"


def test_it_leads_from_page_to_page():
    assert f"docs/guide/{GUIDE[0].name}" in text_of(TOP / "README.md")
    for page, following in zip(GUIDE, GUIDE[1:]):
        assert following.name in text_of(page).partition("\nNext: ")[2]


@pytest.mark.quick
@pytest.mark.both_installs
def test_the_shop(broker, tmp_path, install):
    broker.ensure_running()
    vhost = broker.vhost()
    shutil.copytree(SHOP, tmp_path, dirs_exist_ok=True)
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(preload="acemq" if install == "extension" else None))
        session = stack.enter_context(contextlib.closing(Psql(Database(cluster, "postgres"))))
        session.run(f"\\cd {tmp_path}")
        relay = None
        if install == "plain":
            (tmp_path / "db/install.sql").write_text(script())
            session.run("CREATE ROLE owner LOGIN CREATEDB CREATEROLE;\n\\c postgres owner")
        stand_ins = {"amqp://guest@localhost": vhost.url(),
                     "/etc/postgresql/acemq.password": cluster.secret_file("password", broker.password)}

        for page in GUIDE:
            if not works_on_managed_servers(page) and install == "plain":
                continue
            for block in blocks(page):
                text = "\n".join(block.lines)
                for written, real in stand_ins.items():
                    text = text.replace(written, real)
                if install == "plain" and relay is None and "acemq-relay run" in text:
                    relay = stack.enter_context(Relay(Database(cluster, "shop"), vhost, PGUSER="owner"))
                if block.info == f"sql {install}":
                    block = block._replace(info="sql")
                if is_run(block) and text.startswith("-- db/"):
                    name, _, quoted = text.removeprefix("-- ").partition("\n")
                    assert quoted in text_of(SHOP / name), f"{page.name} misquotes {name}"
                elif is_run(block):
                    run_block(session, page, block, text)
