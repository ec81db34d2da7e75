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
    "php": ("send.php", "php send.php"),
}

# Each gives a program of the manual its `db`.
NODE_CLIENTS = {
    "node-postgres": 'import pg from "pg"; const db = new pg.Client(); await db.connect();',
    "Postgres.js": 'import postgres from "postgres"; const db = postgres({ max: 1 }); db.query = db.unsafe;',
}


def block(language, page="how-to/drivers.md", containing=""):
    sources = re.findall(rf"^```{language}\n(.*?)^```", (DOCS / page).read_text(encoding="utf-8"), re.M | re.S)
    (source,) = [source for source in sources if containing in source]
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


@pytest.mark.parametrize("language, driver", [("python", "psycopg"), ("python", "sqlalchemy"), ("js", "pg"),
                                              ("java", "JDBC"), ("ruby", "pg"), ("go", "pgx")])
def test_program(run, language, driver):
    check_both_messages(run(language, block(language, containing=driver)))


@pytest.mark.parametrize("ending, sales, messages", [("pass", 1, 2), ("raise SystemExit", 0, 0)])
def test_sqlalchemy_commits_a_row_only_with_its_messages(db, run, ending, sales, messages):
    db.sql("CREATE TABLE sales (id int); GRANT INSERT ON sales TO driver")
    insert = 'as db:\n    db.execute(text("INSERT INTO sales VALUES (1)"))'
    program = block("python", containing="sqlalchemy").replace("as db:", insert) + f"    {ending}\n"
    assert (len(run("python", program)), len(db.sql("TABLE sales"))) == (messages, sales)
    assert run("python", program.replace("engine.begin()", "engine.connect()")) == []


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


def test_pdo_needs_param_lob_for_a_zero_byte(run):
    messages = run("php", r"""<?php
        $add = (new PDO("pgsql:"))->prepare("SELECT acemq.outbox_add_bytes('orders', 'packed', ?)");
        foreach ([PDO::PARAM_STR, PDO::PARAM_LOB] as $type) {
            $add->bindValue(1, "ab\0cd", $type);
            $add->execute();
        }""")
    assert [message.body for message in messages] == [b"ab", b"ab\0cd"]


def test_lib_pq_needs_an_interval_as_text(db, run):
    run("go", """package main
        import ("database/sql"; "time"; _ "github.com/lib/pq")
        func main() {
            db, _ := sql.Open("postgres", "sslmode=disable")
            for _, delay := range []any{2 * time.Second, "2 days"} {
                if _, err := db.Exec("SELECT acemq.schedule_in($1, 'orders', 'later', '1')", delay); err != nil {
                    panic(err)
                }
            }
        }""")
    (as_text,), (as_duration,) = db.sql("SELECT not_before - now() FROM acemq.outbox_pending ORDER BY 1")
    assert (as_text.days, as_duration.days // 365) == (1, 63)


def test_the_query_cache_of_active_record_repeats_a_claim(db, run):
    db.sql("SELECT acemq.grant_access('driver', 'stores')")
    messages = run("ruby", """
        require "active_record"
        ActiveRecord::Base.establish_connection(adapter: "postgresql", database: ENV["PGDATABASE"])
        db = ActiveRecord::Base.connection
        claim = "SELECT acemq.idempotency_claim('key')::text"
        db.cache do
          first = db.select_value(claim)
          db.select_value("SELECT acemq.idempotency_confirm('key')")
          [first, db.select_value(claim), db.uncached { db.select_value(claim) }, db.exec_query(claim).rows[0][0]]
        end.each { |answer| db.exec_query("SELECT acemq.outbox_add('orders', '#{answer}', '1')") }""")
    assert [message.routing_key for message in messages] == ["claimed", "claimed", "duplicate", "duplicate"]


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
