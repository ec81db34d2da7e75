"""The guide builds its shop on both installs, page by page in one psql session.

Its blocks have the markers of test_examples.py, and ```sql extension or ```sql plain for one install. A block whose
first line is "-- db/NAME" quotes that file of examples/shop.
"""

import contextlib
import os
import re
import shutil
import sys
import textwrap

import pytest

import processes
from cluster import Cluster, Database
from endpoint_app import SECRET
from managed import Relay, script
from page_runner import run_block
from pages import SHOP, TOP, blocks, files, is_run, text_of
from psql import Psql

GUIDE = files("docs/guide/*.md")


def works_on_managed_servers(page):
    return re.search(r"^\*Managed servers: (yes|no)", text_of(page), re.M).group(1) == "yes"


class Mailer:
    """Does what the shell's blocks of the chapter on endpoints say, on a free port."""

    def __init__(self, stack, database, vhost, role):
        self.stack, self.database, self.vhost, self.role = stack, database, vhost, role
        self.port = str(processes.free_ports(1)[0])
        self.log = os.path.join(processes.new_dir("mailer"), "log")
        self.route = None
        stack.callback(self.stop)

    def follow(self, text):
        if "kill %python3" in text:
            self.stop()
        if "python3 mailer.py" in text:
            self.route = processes.spawn([sys.executable, str(SHOP / "mailer.py")], None, "/", self.log,
                                         {**os.environ, "ACEMQ_ENDPOINT_SECRET": SECRET, "PORT": self.port})
        if url := re.search("ACEMQ_ENDPOINT_URL='(.*)'", text):
            self.stack.enter_context(Relay(self.database, self.vhost, command="consume", PGUSER=self.role,
                                           ACEMQ_ENDPOINT_SECRET=SECRET,
                                           ACEMQ_ENDPOINT_URL=url[1].replace("8000", self.port)))

    def stop(self):
        if self.route is not None:
            self.route.kill()
            self.route.wait()


def test_it_quotes_the_route():
    (page,) = files("docs/guide/*-endpoint.md")
    (quoted,) = ["\n".join(block.lines) for block in blocks(page) if block.info == "python"]
    assert textwrap.indent(quoted, " " * 8) in text_of(SHOP / "mailer.py")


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
        mailer = Mailer(stack, Database(cluster, "shop"), vhost, "owner" if install == "plain" else "postgres")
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
                mailer.follow(text)
                if block.info == f"sql {install}":
                    block = block._replace(info="sql")
                if is_run(block) and text.startswith("-- db/"):
                    name, _, quoted = text.removeprefix("-- ").partition("\n")
                    assert quoted in text_of(SHOP / name), f"{page.name} misquotes {name}"
                elif is_run(block):
                    run_block(session, page, block, text)
        assert re.findall("To acme: thank you for order (.*)", processes.tail(mailer.log, 1000)) == ["1001", "1002"]
