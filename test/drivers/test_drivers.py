"""The programs of docs/how-to/drivers.md run as printed, and their messages arrive intact."""

import json
import os
import pathlib
import re
import subprocess
import sys
import textwrap

import pytest

pytestmark = pytest.mark.long_only

DOCS = pathlib.Path(__file__).parents[2] / "docs"

# By the language of the block: its file, and the shell command that runs it.
PROGRAMS = {
    "python": ("send.py", f"{sys.executable} send.py"),
    "js": ("send.mjs", "npm install --prefix . --ignore-scripts --no-audit --no-fund pg@8 postgres@3 && node send.mjs"),
    "java": ("Send.java", "java -cp /usr/share/java/postgresql.jar Send.java"),
    "ruby": ("send.rb", "/usr/bin/ruby send.rb"),
    "go": ("send.go", "GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$PWD/cache CGO_ENABLED=0 go run send.go"),
}

# Each gives a program of the manual its `db`.
NODE_CLIENTS = {
    "node-postgres": 'import pg from "pg"; const db = new pg.Client(); await db.connect();',
    "Postgres.js": 'import postgres from "postgres"; const db = postgres({ max: 1 }); db.query = db.unsafe;',
}


def block(language, page="how-to/drivers.md"):
    (source,) = re.findall(rf"^```{language}\n(.*?)^```", (DOCS / page).read_text(encoding="utf-8"), re.M | re.S)
    return source


@pytest.fixture
def run(db, tmp_path):
    """Runs a program as a producer that logs in over TCP."""
    db.vhost.declare("all", "orders")
    db.sql("CREATE ROLE driver LOGIN PASSWORD 'secret'; SELECT acemq.grant_access('driver', 'producer')")
    port = db.cluster.port
    environment = dict(os.environ, PGHOST="127.0.0.1", PGPORT=str(port), PGDATABASE=db.name, PGUSER="driver",
                       PGPASSWORD="secret",
                       JDBC_URL=f"jdbc:postgresql://127.0.0.1:{port}/{db.name}?user=driver&password=secret")

    def run_program(language, source):
        file, command = PROGRAMS[language]
        (tmp_path / file).write_text(source, encoding="utf-8")
        subprocess.run(command, shell=True, cwd=tmp_path, env=environment, check=True, timeout=600)
        db.sql("SELECT acemq.outbox_sweep('60 s')")
        return db.vhost.drain("all")

    yield run_program
    db.sql("DROP OWNED BY driver; DROP ROLE driver")


def check_both_messages(messages):
    packed, placed = sorted(messages, key=lambda message: message.routing_key)
    assert json.loads(placed.body) == {"id": 1}
    assert (placed.headers["tenant"], placed.properties.expiration) == ("acme", "90000")
    assert (packed.body, packed.properties.content_type) == (b"\x08\x96\x01", "application/x-protobuf")


@pytest.mark.parametrize("language", PROGRAMS)
def test_program(run, language):
    check_both_messages(run(language, block(language)))


def test_the_statements_for_node_work_with_postgres_js(run):
    check_both_messages(run("js", NODE_CLIENTS["Postgres.js"] + block("js").split("await db.connect();")[1]))


@pytest.mark.parametrize("client", NODE_CLIENTS)
def test_json_that_is_cast_through_text_is_encoded_once(db, run, client):
    db.sql("CREATE TABLE invoices (id int); GRANT INSERT ON invoices TO driver")
    (insert,) = re.findall(r".*INSERT INTO invoices.*", block("js", "how-to/application-consumer.md"))
    send_many = block("js", "guide/04-send.md").replace("'shop'", "'orders'")
    messages = run("js", NODE_CLIENTS[client] + """
        const orders = [{ id: 1 }, { id: 2, note: 'a "b", {c}' }], order = JSON.stringify({ id: 3 });
        """ + insert + send_many + """
        await db.query("SELECT acemq.outbox_add('orders', 'right', $1::text::jsonb)", [order]);
        await db.query("SELECT acemq.outbox_add('orders', 'direct', $1::jsonb)", [order]);
        await db.end();""")
    *right, direct = [json.loads(message.body) for message in messages]
    assert right == [{"id": 1}, {"id": 2, "note": 'a "b", {c}'}, {"id": 3}]
    assert db.sql("TABLE invoices") == [(3,)]
    assert direct == ('{"id":3}' if client == "Postgres.js" else {"id": 3})


@pytest.mark.parametrize("form, added", [("printed", 50), ("without count", 1), ("unread", 0)])
def test_a_message_for_each_row_with_asyncpg(run, form, added):
    printed = block("sql").replace("'1 s'", "'0 s'").rstrip(";\n")
    query = {"printed": printed, "without count": printed.replace("count(", "("),
             "unread": f"WITH unread AS ({printed}) SELECT 1"}[form]
    assert added == len(run("python", textwrap.dedent(f"""
        import asyncio, asyncpg
        async def main():
            db = await asyncpg.connect()
            await db.fetchval({query!r})
            await db.close()
        asyncio.run(main())""")))


def test_the_query_cache_of_active_record(run):
    messages = run("ruby", """
        require "active_record"
        ActiveRecord::Base.establish_connection(adapter: "postgresql", database: ENV["PGDATABASE"])
        db = ActiveRecord::Base.connection
        db.cache do
          2.times { db.select_value("SELECT acemq.outbox_add('orders', 'cached', '1')") }
          2.times { db.exec_query("SELECT acemq.outbox_add('orders', 'exec', '1')") }
          2.times { db.uncached { db.select_value("SELECT acemq.outbox_add('orders', 'uncached', '1')") } }
        end""")
    assert [message.routing_key for message in messages] == ["cached", "exec", "exec", "uncached", "uncached"]
