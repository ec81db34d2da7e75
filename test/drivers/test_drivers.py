"""The manual's programs for drivers run as printed, and their messages arrive intact."""

import json
import textwrap

import pytest

import pins
from manual import code_block

pytestmark = pytest.mark.long_only

# By the language of the block: its file, and the shell command that runs it.
PROGRAMS = {
    "python": ("send.py", "python3 send.py"),
    "js": ("send.mjs", 'ln -sf "$PINS/node_modules" . && node send.mjs'),
    "java": ("Send.java", 'java -cp "$PINS/lib/*" Send.java'),
    "ruby": ("send.rb", "/usr/bin/ruby send.rb"),
    "go": ("send.go", 'cp "$PINS"/go.* . && go run send.go'),
    "php": ("send.php", "php send.php"),
}

# A command finds what these have installed in $PINS.
LIBRARIES = {"python": pins.python, "js": pins.npm, "java": pins.maven, "go": pins.go}

# Each gives a program of the manual its `db`.
NODE_CLIENTS = {
    "node-postgres": 'import pg from "pg"; const db = new pg.Client(); await db.connect();',
    "Postgres.js": 'import postgres from "postgres"; const db = postgres({ max: 1 }); db.query = db.unsafe;',
}

# These pages print only the statements, which need a transaction `tx`.
AROUND = {
    "js": NODE_CLIENTS["node-postgres"] + """
        const tx = db;
        await tx.query("BEGIN");
        %s
        await tx.query("COMMIT");
        await db.end();""",
    "go": """package main
        import ("context"; "github.com/jackc/pgx/v5")
        func main() {
            ctx := context.Background()
            db, _ := pgx.Connect(ctx, "")
            tx, err := db.Begin(ctx)
            %s
            if err != nil || tx.Commit(ctx) != nil {
                panic(err)
            }
        }""",
}

# The page's program for psycopg, with the forms that the page names for SQLAlchemy.
SQLALCHEMY = r"""
import json
from sqlalchemy import create_engine, text

engine = create_engine("postgresql://")
with engine.begin() as db:
    db.execute(text("SELECT acemq.outbox_add('orders', 'order.placed', CAST(:sale AS jsonb),"
                    " ordering_key => :key, headers => CAST(:headers AS jsonb), expiration => :ttl)"),
               {"sale": json.dumps({"id": 1}), "key": "customer-7",
                "headers": json.dumps({"tenant": "acme"}), "ttl": "90 s"})
    db.execute(text("SELECT acemq.outbox_add_bytes('orders', 'order.packed', :body, content_type => :type)"),
               {"body": b"\x08\x96\x01", "type": "application/x-protobuf"})
"""


def program(language):
    """The one that sends a JSON and a binary message."""
    stack = "typescript" if language == "js" else language
    return AROUND.get(language, "%s") % code_block(f"stacks/{stack}.md", language, containing="outbox_add_bytes")


@pytest.fixture
def run(db, tmp_path):
    """Runs a program as a producer that logs in over TCP."""
    db.vhost.declare("all", "orders")
    db.sql("CREATE ROLE driver LOGIN PASSWORD 'secret'; SELECT acemq.grant_access('driver', 'producer')")
    port = db.cluster.port
    environment = dict(PGHOST="127.0.0.1", PGPORT=str(port), PGDATABASE=db.name, PGUSER="driver",
                       PGPASSWORD="secret",
                       JDBC_URL=f"jdbc:postgresql://127.0.0.1:{port}/{db.name}?user=driver&password=secret")

    def run_program(language, source):
        file, command = PROGRAMS[language]
        (tmp_path / file).write_text(source, encoding="utf-8")
        if language in LIBRARIES:
            installed = LIBRARIES[language]()
            environment.update(installed.environment, PINS=str(installed.directory))
        pins.shell(command, tmp_path, environment)
        db.sql("SELECT acemq.outbox_sweep('60 s')")
        return db.vhost.drain("all")

    yield run_program
    db.sql("DROP OWNED BY driver; DROP ROLE driver")


def check_both_messages(messages):
    packed, placed = sorted(messages, key=lambda message: message.routing_key)
    assert json.loads(placed.body) == {"id": 1}
    assert (placed.headers["tenant"], placed.properties.expiration) == ("acme", "90000")
    assert (packed.body, packed.properties.content_type) == (b"\x08\x96\x01", "application/x-protobuf")


@pytest.mark.parametrize("language", ["python", "js", "java", "ruby", "go", "php"])
def test_program(run, language):
    check_both_messages(run(language, program(language)))


def test_options_and_bytes_with_sqlalchemy(run):
    check_both_messages(run("python", SQLALCHEMY))


@pytest.mark.parametrize("ending, sales, messages", [("pass", 1, 2), ("raise SystemExit", 0, 0)])
def test_sqlalchemy_commits_a_row_only_with_its_messages(db, run, ending, sales, messages):
    db.sql("CREATE TABLE sales (id int); GRANT INSERT ON sales TO driver")
    insert = 'as db:\n    db.execute(text("INSERT INTO sales VALUES (1)"))'
    source = SQLALCHEMY.replace("as db:", insert) + f"    {ending}\n"
    assert (len(run("python", source)), len(db.sql("TABLE sales"))) == (messages, sales)
    assert run("python", source.replace("engine.begin()", "engine.connect()")) == []


def test_the_statements_for_node_work_with_postgres_js(run):
    check_both_messages(run("js", NODE_CLIENTS["Postgres.js"] + program("js").split("await db.connect();")[1]))


@pytest.mark.parametrize("client", NODE_CLIENTS)
def test_json_that_is_cast_through_text_is_encoded_once(run, client):
    send_many = code_block("guide/02-send.md", "js").replace("'shop'", "'orders'")
    messages = run("js", NODE_CLIENTS[client] + """
        const orders = [{ id: 1 }, { id: 2, note: 'a "b", {c}' }], order = JSON.stringify({ id: 3 });
        """ + send_many + """
        await db.query("SELECT acemq.outbox_add('orders', 'right', $1::text::jsonb)", [order]);
        await db.query("SELECT acemq.outbox_add('orders', 'direct', $1::jsonb)", [order]);
        await db.end();""")
    *right, direct = [json.loads(message.body) for message in messages]
    assert right == [{"id": 1}, {"id": 2, "note": 'a "b", {c}'}, {"id": 3}]
    assert direct == ('{"id":3}' if client == "Postgres.js" else {"id": 3})


@pytest.mark.parametrize("form, added", [("printed", 50), ("without count", 1), ("unread", 0)])
def test_a_message_for_each_row_with_asyncpg(run, form, added):
    printed = code_block("outbox/drivers.md", "sql", "Add a message for each row")
    printed = printed.replace("'1 s'", "'0 s'").rstrip(";\n")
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
