"""The guide builds its shop on both installs, page by page in one psql session.

Its blocks have the markers of test_examples.py, and ```sql extension or ```sql plain for one install. A block whose
first line is a comment with a path, as in "-- db/NAME", quotes that file of examples/shop.
"""

import contextlib
import os
import re
import shutil
import sys
import textwrap

import pytest

import pins
import processes
from cluster import Cluster, Database
from endpoint_app import SECRET
from managed import Relay, script
from page_runner import run_block
from pages import SHOP, TOP, blocks, files, is_run, text_of
from psql import Psql

GUIDE = files("docs/guide/*.md")
DATABASE_URL = r"postgresql://(\w+)@db\.example/(\w+)"


def works_on_managed_servers(page):
    return re.search(r"^\*Managed servers: (yes|no)", text_of(page), re.M).group(1) == "yes"


class Terminal:
    """Does what the blocks for the shell say, with the test's own servers and a free port."""

    def __init__(self, stack, cluster, vhost, folder, owner):
        self.stack, self.cluster, self.vhost, self.folder, self.owner = stack, cluster, vhost, folder, owner
        self.port = str(processes.free_ports(1)[0])
        self.log = os.path.join(processes.new_dir("mailer"), "log")
        self.route = None
        self.exports = ""
        stack.callback(self.stop_route)

    def follow(self, text):
        if "dbmate up" in text:
            self.migrate(text)
        if "kill %python3" in text:
            self.stop_route()
        if "python3 mailer.py" in text:
            self.route = processes.spawn([sys.executable, str(SHOP / "mailer.py")], None, "/", self.log,
                                         {**os.environ, "ACEMQ_ENDPOINT_SECRET": SECRET, "PORT": self.port})
        endpoint = {}
        if url := re.search("ACEMQ_ENDPOINT_URL='(.*)'", text):
            endpoint = {"ACEMQ_ENDPOINT_SECRET": SECRET, "ACEMQ_ENDPOINT_URL": url[1].replace("8000", self.port)}
        for command, role, name in re.findall(rf"acemq-relay (\w+) --dbname {DATABASE_URL}", text):
            self.stack.enter_context(Relay(Database(self.cluster, name), self.vhost, command=command, PGUSER=role,
                                           **endpoint))

    def migrate(self, text):
        """In the real shell, which keeps what an earlier block has exported."""
        server = f"host={self.cluster.sockets}&port={self.cluster.port}&sslmode=disable"
        text = re.sub(DATABASE_URL, rf"'postgresql://{self.owner}@/\2?{server}'", text)
        environment = pins.npm().environment
        pins.shell(self.exports + text, self.folder / "shipping",
                   {**environment, "PATH": f"{self.cluster.bin}:{environment['PATH']}"}, timeout=120)
        self.exports += "".join(re.findall(r"^export .*\n", text, re.M))

    def stop_route(self):
        if self.route is not None:
            self.route.kill()
            self.route.wait()

    def thanked_orders(self):
        return re.findall("To acme: thank you for order (.*)", processes.tail(self.log, 1000))


def test_it_quotes_the_route():
    (page,) = files("docs/guide/*-endpoint.md")
    (quoted,) = ["\n".join(block.lines) for block in blocks(page) if block.info == "python"]
    assert textwrap.indent(quoted, " " * 8) in text_of(SHOP / "mailer.py")


def test_it_leads_from_page_to_page():
    assert f"docs/guide/{GUIDE[0].name}" in text_of(TOP / "README.md")
    for page, following in zip(GUIDE, GUIDE[1:]):
        assert following.name in text_of(page).partition("\nNext: ")[2]


@pytest.mark.both_installs
@pytest.mark.parametrize("pages", [
    # The quick tests need no Node.js, from which dbmate comes.
    pytest.param([page for page in GUIDE if "dbmate" not in text_of(page)], id="without_dbmate",
                 marks=pytest.mark.quick),
    pytest.param(GUIDE, id="whole", marks=pytest.mark.long_only)])
def test_the_shop(broker, tmp_path, install, pages):
    broker.ensure_running()
    vhost = broker.vhost()
    shutil.copytree(SHOP, tmp_path, dirs_exist_ok=True)
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(preload="acemq" if install == "extension" else None))
        session = stack.enter_context(contextlib.closing(Psql(Database(cluster, "postgres"))))
        session.run(f"\\cd {tmp_path}")
        if install == "plain":
            (tmp_path / "db/install.sql").write_text(script())
            session.run("CREATE ROLE owner LOGIN CREATEDB CREATEROLE;\n\\c postgres owner")
        terminal = Terminal(stack, cluster, vhost, tmp_path, "owner" if install == "plain" else "postgres")
        stand_ins = {"amqp://guest@localhost": vhost.url(),
                     "/etc/postgresql/acemq.password": cluster.secret_file("password", broker.password)}

        for page in pages:
            if not works_on_managed_servers(page) and install == "plain":
                continue
            for block in blocks(page):
                text = "\n".join(block.lines)
                for written, real in stand_ins.items():
                    text = text.replace(written, real)
                block = block._replace(info=block.info.removesuffix(f" {install}"))
                if block.info == "sh":
                    terminal.follow(text)
                elif is_run(block) and re.match(r"-- \S+\.sql\n", text):
                    name, _, quoted = text.removeprefix("-- ").partition("\n")
                    assert quoted in text_of(SHOP / name), f"{page.name} misquotes {name}"
                elif is_run(block):
                    run_block(session, page, block, text)
            if page.stem.endswith("endpoint"):
                assert terminal.thanked_orders() == ["1001", "1002"]
