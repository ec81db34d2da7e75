"""definitions() recreates what a schema-only dump omits, on both installs."""

import contextlib
import json
import subprocess

import pytest

from cluster import Database, fetch
from consuming import call, role
from managed import OWNER
from unusual import CONFORMING

# Quotes, backslashes, line breaks, and what drivers, psql and migration tools look for.
ODD = "it's \\n \"é\" ? $1 %s :name $$\r\n-- migrate:down\n\\q"

TOPOLOGY_AND_SCHEMAS = """
    SELECT acemq.declare_exchange(%(odd)s, 'headers', '{"alternate-exchange": "rest?", "n": 1.0}', 'drop'),
           acemq.declare_exchange('orders'), acemq.declare_exchange('hash', 'x-consistent-hash'),
           acemq.declare_queue(%(odd)s), acemq.declare_queue('short', 'classic', arguments => '{"x-max-length": 5}'),
           acemq.declare_queue('own', dead_letter => false, arguments => '{"x-dead-letter-exchange": "orders"}'),
           acemq.declare_stream('log'), acemq.declare_stream('kept', '2 days', 5000000000, 1000),
           acemq.declare_stream('hours', '3 h'), acemq.declare_stream('minutes', '90 min'),
           acemq.declare_stream('seconds', '61 s'),
           acemq.bind(%(odd)s, %(odd)s, %(odd)s, '{"x-match": "all"}'), acemq.bind('short', 'orders'),
           acemq.bind('short', 'orders', 'gone'), acemq.unbind('short', 'orders', 'gone'),
           acemq.bind_exchange('hash', 'orders', '#'),
           acemq.declare_pipeline('line', '{first, "NULL", changed, unbound, removed}'),
           acemq.declare_queue('line.changed', 'classic'), acemq.unbind('line.unbound', 'line', 'unbound'),
           acemq.undeclare('queue', 'line.removed'),
           acemq.schema_import(7, %(odd)s, 'text', %(odd)s, 3), acemq.schema_register('order', 'avro', '"int"'),
           acemq.schema_register('order', 'avro', '"string"')"""

FUNCTIONS = """
    CREATE SCHEMA "My App";
    CREATE FUNCTION "My App"."it's"(jsonb) RETURNS jsonb RETURN $1;
    CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS '';
    CREATE FUNCTION handle(bytea) RETURNS void LANGUAGE sql AS '';
    CREATE FUNCTION handle(jsonb[]) RETURNS void LANGUAGE sql AS '';
    CREATE FUNCTION handle(acemq.message[]) RETURNS void LANGUAGE sql AS '';
    CREATE FUNCTION handle(acemq.message) RETURNS void LANGUAGE sql AS ''"""

# For each consumer: its queue, its handler and its options.
CONSUMERS = {
    ODD: (ODD, "handle(jsonb)", {
        "concurrency": 2, "prefetch": 7, "max_attempts": 3, "retry_delay": "0.25 s", "retry_backoff": 1.1,
        "retry_delay_max": "1 min", "give_up_after": "1 year 2 days", "timeout": "5 s",
        "idempotency_key": "header:it's", "idempotency_scope": "", "ordered_by": "payload:a.b", "log": True}),
    "slow": ("short", "handle(bytea)", {"retry_delay": "1 h", "idempotency_key": "none", "dead_letters": "table"}),
    "batches": ("batches", "handle(acemq.message[])", {"batch_size": 500}),
    "shared": ("shared", "handle(acemq.message)", {"batch_size": 500}),
    "shared, few ahead": ("shared, few ahead", "handle(bytea)", {"batch_size": 100, "prefetch": 100}),
    "few ahead": ("few ahead", "handle(acemq.message[])", {"batch_size": 10, "prefetch": 100}),
    "payloads": ("payloads", "handle(jsonb[])", {"prefetch": 100}),
    "quick": ("quick", "handle(bytea)", {"retry_delay_max": "1 ms", "on_error": "stop", "stop_after": 3}),
    "reader": ("log", "handle(acemq.message)", {
        "stream_offset": "2020-01-02 03:04+09", "on_error": "skip", "idempotency_key": "id",
        "events": ["it's", "order.placed"]}),
    "step": ("line.first", '"My App"."it\'s"(jsonb)', {"mode": "step", "pipeline": "line", "slip_form": "route"}),
}

STEPS = [{"name": ODD, "action": '"My App"."it\'s"', "compensation": "handle", "timeout": "24 days", "attempts": 3},
         {"name": "remote", "action": {"exchange": "orders", "routing_key": "k"}, "timeout": "1.5 s"},
         {"name": "nap", "sleep": "1 mon 0.5 s"},
         {"name": "approval", "wait": ODD, "timeout": "7 days"},
         {"name": "for long", "wait": "go"}]

# A saga's queue is named after its database, and its versions are history.
STORED = [
    "SELECT kind, name, definition::text FROM acemq.declaration"
    " WHERE name !~ '^acemq[.]saga[.]' AND NOT definition @> '{\"bound\": false}' ORDER BY 1, 2",
    "SELECT to_jsonb(r) - 'registered_at' FROM acemq.schema_registry r ORDER BY id",
    "SELECT * FROM acemq.schema_compatibility ORDER BY 1",
    "SELECT to_jsonb(c) - 'id' - CASE mode WHEN 'saga' THEN 'queue' ELSE '' END FROM acemq.consumer c ORDER BY name",
    "SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC"]


def psql(db, script, user):
    subprocess.run([f"{db.cluster.bin}/psql", "-X1q", "-vON_ERROR_STOP=1", "-f-"], input=script.encode(), check=True,
                   env=db.cluster.environment(db.name) | {"PGUSER": user, "PGCLIENTENCODING": "UTF8"})


@contextlib.contextmanager
def loaded_from_dump(db, user, *options):
    cluster = db.cluster
    dump = cluster.run("pg_dump", "-h", cluster.sockets, "-p", str(cluster.port), "-U", user, *options, db.name)
    cluster.sql(f"CREATE DATABASE loaded OWNER {user}")
    copy = Database(cluster, "loaded")
    try:
        psql(copy, dump, user)
        yield copy
    finally:
        copy.drop()


def warnings_of_resume(db):
    connection = db.connect(True)
    fetch(connection, "SELECT acemq.relay_resume()")
    return connection.notices


def define_consumers(db, names):
    for name in names:
        queue, handler, options = CONSUMERS[name]
        db.sql("SELECT acemq.consumer_define(%s, %s, %s::regprocedure, %s)",
               (name, queue, handler, json.dumps(options)))


def assert_recreated(db, user):
    definitions = call(db, "definitions")
    assert "?" not in definitions and all(line.startswith("SELECT acemq.") for line in definitions.splitlines())
    with loaded_from_dump(db, user, "--schema-only") as copy:
        assert call(copy, "definitions") == ""
        (warning,) = warnings_of_resume(copy)
        assert "WARNING:  this restored database has no definitions" in warning and "acemq.definitions()" in warning
        assert warnings_of_resume(copy) == []

        copy.sql(f"ALTER DATABASE loaded SET standard_conforming_strings = {CONFORMING};"
                 "ALTER DATABASE loaded SET search_path = ''")
        for _ in range(2):
            psql(copy, definitions, user)
            assert [copy.sql(query) for query in STORED] == [db.sql(query) for query in STORED]
        copy.sql("SET intervalstyle = sql_standard; SET extra_float_digits = -15; SET timezone = 'Asia/Tokyo';"
                 "SET quote_all_identifiers = on")
        assert call(copy, "definitions") == definitions
    with loaded_from_dump(db, user) as copy:
        assert warnings_of_resume(copy) == []


@pytest.mark.extension_only("the plain install has no sagas or steps")
def test_the_extension(offline):
    offline.sql(TOPOLOGY_AND_SCHEMAS, {"odd": ODD})
    offline.sql(FUNCTIONS)
    call(offline, "schema_set_compatibility", "order", "full")
    define_consumers(offline, CONSUMERS)
    call(offline, "saga_define", ODD, json.dumps(STEPS[1:]))
    call(offline, "saga_define", ODD, json.dumps(STEPS))
    call(offline, "consumer_alter", f"saga:{ODD}", concurrency=4, timeout="1 min")
    with role(offline, "consumer") as name:
        call(offline, "saga_define", "other", json.dumps(STEPS[1:]), run_as=name)
        offline.sql("SELECT acemq.consumer_define('other', 'own', 'handle(jsonb)'::regprocedure, %s)",
                    (json.dumps({"run_as": name}),))
        assert_recreated(offline, "postgres")


def test_every_option_is_covered_here(offline):
    options = set(call(offline, "_consumer_defaults", "", False))
    assert options == {"run_as"}.union(*(given for _, _, given in CONSUMERS.values()))


@pytest.mark.plain_only("its owner restores it without a superuser")
def test_the_plain_install(offline):
    offline.sql(f"SET ROLE {OWNER};" + FUNCTIONS)
    offline.sql(TOPOLOGY_AND_SCHEMAS, {"odd": ODD})
    define_consumers(offline, CONSUMERS.keys() - {"reader", "step"})
    assert_recreated(offline, OWNER)


@pytest.mark.parametrize("table", ["schema_registry", "schema_compatibility"])
@pytest.mark.extension_only("the tables of the plain install cannot be transferred")
def test_a_transferred_table_is_read_as_its_owner(offline, table):
    call(offline, "schema_register", "order", "avro", '"int"')
    call(offline, "schema_set_compatibility", "order", "full")
    definitions = call(offline, "definitions")
    with role(offline, "operator") as name:
        offline.sql(f"""
            CREATE FUNCTION who() RETURNS int IMMUTABLE LANGUAGE plpgsql
            AS $$ BEGIN RAISE WARNING '%', current_user; RETURN 1; END $$;
            CREATE INDEX ON acemq.{table} ((length(subject) + who()));
            ALTER TABLE acemq.{table} OWNER TO {name}""")
        connection = offline.connect(True, user=name)
        try:
            assert fetch(connection, "SELECT acemq.definitions()") == [(definitions,)]
        finally:
            offline.sql(f"ALTER TABLE acemq.{table} OWNER TO postgres")
        assert set(connection.notices) == {f"WARNING:  {name}\n"}
