"""The recipes of docs/how-to/migration-tools.md, as printed, with the real tools and on both installs."""

import contextlib
import os
import re
import subprocess
import textwrap
from pathlib import Path

import pytest

import managed
from cluster import Database
from consuming import await_consumer, call
from projects import LATER_MIGRATIONS, PROJECTS

pytestmark = pytest.mark.long_only

PAGE = Path(__file__).parents[2] / "docs/how-to/migration-tools.md"


def blocks(heading, languages):
    section = PAGE.read_text(encoding="utf-8").split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"^```(?:{languages})\n(.*?)^```", section, re.M | re.S)


@pytest.fixture(scope="module")
def node_modules(tmp_path_factory):
    directory = tmp_path_factory.mktemp("npm")
    subprocess.run(["npm", "install", "--prefix", directory, "--ignore-scripts", "--no-audit", "--no-fund",
                    "dbmate@2", "knex@3", "liquibase@4.28.1", "pg@8"], check=True, timeout=600)
    return directory / "node_modules"


class Project:
    """A directory with a tool's recipe in it, whose commands log in over TCP as the role shop."""

    def __init__(self, tool, is_plain, directory, cluster, node_modules):
        handler, definitions = blocks("Keep definitions in a file", "sql")[:2]
        files = {name: textwrap.dedent(text).lstrip().replace("@HANDLER@", handler)
                 for name, text in PROJECTS[tool].items()}
        files |= {block.split()[1]: block for block in blocks(tool, "python|ruby|js|yaml")}
        if tool == "Liquibase":
            files["changelog.yaml"] += "  - includeAll: {path: changes}\n"
        files["db/handler.sql"] = handler
        files["db/acemq_install.sql"] = managed.script() if is_plain else "CREATE EXTENSION IF NOT EXISTS acemq;\n"
        files["db/acemq_definitions.sql"] = definitions
        for name, text in files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text(text, encoding="utf-8")
            (directory / name).chmod(0o755)
        (directory / "node_modules").symlink_to(node_modules)

        url = f"postgresql://shop:secret@127.0.0.1:{cluster.port}/%s?sslmode=disable"
        self.directory = directory
        programs = f"{cluster.bin}:{node_modules}/liquibase/dist/liquibase:{node_modules}/.bin:/usr/bin"
        self.environment = dict(os.environ, PATH=f"{programs}:{os.environ['PATH']}",
                                LIQUIBASE_COMMAND_URL=f"jdbc:postgresql://127.0.0.1:{cluster.port}/shop",
                                LIQUIBASE_COMMAND_USERNAME="shop", LIQUIBASE_COMMAND_PASSWORD="secret",
                                PGHOST="127.0.0.1", PGPORT=str(cluster.port), PGUSER="shop", PGPASSWORD="secret",
                                DATABASE_URL=url % "shop", TEST_DATABASE_URL=url % "shop_test")

    def run(self, commands, succeeds=True):
        done = subprocess.run(["bash", "-ec", commands], cwd=self.directory, env=self.environment, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=300)
        assert (done.returncode == 0) == succeeds, done.stdout[-4000:]
        return done.stdout


@pytest.fixture
def is_plain(install):
    return install == "plain"


@pytest.fixture
def shop(cluster, broker, relay_settings, is_plain):
    """An empty development database, connected as the manual says."""
    cluster.sql(f"CREATE ROLE shop LOGIN PASSWORD 'secret' {'CREATEDB' if is_plain else 'SUPERUSER'}")
    vhost = broker.vhost()
    with cluster.database("shop", {} if is_plain else relay_settings(vhost), ()) as database:
        database.sql("ALTER DATABASE shop OWNER TO shop")
        database.vhost = vhost
        yield database
    Database(cluster, "shop_test").drop()
    cluster.sql("DROP ROLE shop")
    broker.delete_vhost(vhost)


@pytest.fixture
def relay(shop, is_plain):
    """It starts before the first migration, and waits for that."""
    with managed.Relay(shop, shop.vhost, PGUSER="shop") if is_plain else contextlib.nullcontext():
        yield


def assert_receives_all(shop):
    """Twenty messages that the development database sends reach its consumer."""
    shop.sql("SELECT acemq.outbox_add('orders', 'order.placed', jsonb_build_object('id', n))"
             " FROM generate_series(1, 20) n")
    await_consumer(shop, "billing", acked=20, max_attempts=3)
    assert shop.value("SELECT count(DISTINCT order_id) FROM invoices") == 20


def check_refusal(project, deploy):
    """The deploy fails if it changes the arguments of a queue that the broker has."""
    file = project.directory / "db/acemq_definitions.sql"
    right = file.read_text()
    file.write_text(right.replace("queue('billing'", """queue('billing', arguments => '{"x-max-length": 5}'"""))
    assert "inequivalent arg 'x-max-length'" in project.run(deploy, succeeds=False)
    file.write_text(right)


def check_warnings(project, shop, deploy):
    """The tool prints a warning with its hint, or fails with them if the file is strict, as the page suggests."""
    file = project.directory / "db/acemq_definitions.sql"
    right = file.read_text()
    (line,) = re.findall(r"^SELECT acemq.consumer_define.*\n", right, re.M)
    doubled = right.replace(line, line + line.replace('"max_attempts": 3', '"max_attempts": 4'))
    (strict,) = re.findall(r"`(SET LOCAL acemq.deploy_strict.*?)`", PAGE.read_text(encoding="utf-8"))
    for text, succeeds, attempts in (doubled.replace("BEGIN;", "BEGIN;" + strict), False, 3), (doubled, True, 4):
        file.write_text(text)
        output = project.run(deploy, succeeds)
        assert "is defined twice" in output and "Only the last definition counts" in output, output
        assert shop.value("SELECT max_attempts FROM acemq.consumers") == attempts
    file.write_text(right)
    project.run(deploy)


@pytest.mark.both_installs
@pytest.mark.parametrize("tool", PROJECTS)
def test_the_previous_commit_rolls_back_a_release_with_a_migration(tool, is_plain, shop, relay, cluster,
                                                                   node_modules, tmp_path):
    project = Project(tool, is_plain, tmp_path, cluster, node_modules)
    commands = blocks(tool, "sh")
    (deploy,) = [command for command in commands if "topology_wait" in command]
    project.run("".join(commands[:commands.index(deploy) + 1]))
    definitions = tmp_path / "db/acemq_definitions.sql"
    previous = definitions.read_text()
    name, text = LATER_MIGRATIONS[tool]

    def release():
        (tmp_path / name).write_text(textwrap.dedent(text).lstrip())
        definitions.write_text(previous.replace("'bill'", "'bill_badly'"))
        project.run(deploy)
        assert "bill_badly" in call(shop, "definitions")

    release()
    (tmp_path / name).unlink()
    definitions.write_text(previous)
    project.run("ROLLBACK=yes\n" + deploy)
    assert_receives_all(shop)
    release()  # The tool must still know that its migration has run.


@pytest.mark.both_installs
@pytest.mark.parametrize("tool", [tool for tool in PROJECTS if tool != "Liquibase"])
def test_recipe(tool, is_plain, shop, relay, cluster, node_modules, tmp_path):
    """The recipe for Liquibase has no commands for a test database, and promises no warnings."""
    project = Project(tool, is_plain, tmp_path, cluster, node_modules)
    *preparation, deploy, create_test_database = blocks(tool, "sh")
    project.run("".join(preparation) + deploy)
    definitions = call(shop, "definitions")
    assert "acemq.deploy_begin('shop')" in definitions and "acemq.bind('billing'" in definitions
    shop.sql(definitions.replace("SELECT * FROM", "SELECT acemq.declare_queue('not in the file'); SELECT * FROM")
             .replace("SELECT acemq.bind(", "-- "))
    assert call(shop, "definitions") != definitions
    assert "WARNING" not in project.run(deploy)
    assert call(shop, "definitions") == definitions
    check_refusal(project, deploy)
    check_warnings(project, shop, deploy)

    # Django would drop the database before we can look at it.
    project.run(create_test_database.replace("manage.py test", "manage.py test --keepdb"))
    test = Database(cluster, "shop_test")
    assert call(test, "definitions") == definitions
    call(test, "outbox_add", "orders", "order.placed", '{"id": 99}')
    assert_receives_all(shop)

    assert test.sql("SELECT payload FROM acemq.test_messages()") == [({"id": 99},)]
    assert test.value("SELECT id FROM acemq.schema_register('order', 'text', 'one')") == 1
    call(test, "test_reset")
    assert test.sql("SELECT * FROM acemq.test_messages()") == []
    assert test.sql("SELECT * FROM invoices") == []
    test.close()
