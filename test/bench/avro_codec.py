"""Avro against JSON, for a record of 20 fields: decoding it, and consuming it."""

import json
import time

import consume
from checks import await_until
from figures import figure
from pgbench import alternate
from stage import QUEUE

# How many fields, their type, and their value in row n.
KINDS = [
    (5, "string", "left(md5(n::text), 16)"),
    (2, ["null", "string"], "CASE WHEN n % 2 = 0 THEN 'leave it at the door' END"),
    (3, "long", "n * 1000003::bigint"),
    (2, "int", "n % 100"),
    (2, "boolean", "n % 3 = 0"),
    (2, "double", "n / 8::float8"),
    (1, {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}, "n * 0.37"),
    (1, {"type": "string", "logicalType": "uuid"}, "md5(n::text)::uuid"),
    (1, {"type": "int", "logicalType": "date"}, "current_date + n % 100"),
    (1, {"type": "long", "logicalType": "timestamp-micros"}, "clock_timestamp()"),
]
FIELDS = [(type_, value) for count, type_, value in KINDS for _ in range(count)]


def prepare(database, count):
    """Version 1 of the subject writes the rows; version 2 has one more field."""
    fields = [{"name": f"field_{i}", "type": type_} for i, (type_, _) in enumerate(FIELDS)]
    for version in (fields, fields + [{"name": "added", "type": "string", "default": "EUR"}]):
        database.sql("SELECT acemq.schema_register('bench', 'avro', %s)",
                     (json.dumps({"type": "record", "name": "Bench", "fields": version}),))
    columns = ", ".join(f"{value} AS field_{i}" for i, (_, value) in enumerate(FIELDS))
    database.sql("CREATE TABLE bodies AS SELECT to_json(r)::text AS plain,"
                 " acemq.avro_encode('bench', to_jsonb(r), 1) AS avro"
                 f" FROM (SELECT {columns} FROM generate_series(1, {count}) n) r")
    database.sql("VACUUM bodies")


def decode(stage, database, count):
    def microseconds(expression):
        begun = time.perf_counter()
        database.sql(f"SET LOCAL max_parallel_workers_per_gather = 0; SELECT count({expression}) FROM bodies")
        return (time.perf_counter() - begun) * 1e6 / count

    runs = alternate(stage.rounds, {"json": lambda: microseconds("plain::jsonb"),
                                    "avro": lambda: microseconds("acemq.avro_decode(avro)"),
                                    "resolved": lambda: microseconds("acemq.avro_decode(avro, 'bench')")})
    yield figure("avro", "decode 20 fields, against ::jsonb", "us", runs["avro"], runs["json"], "lower", 1.5, 0.8)
    yield figure("avro", "the same, resolved to a newer version", "us", runs["resolved"], runs["json"], "lower", 1.5)


def consumer(stage, database, count):
    def rate(column, content_type):
        consume.prepare(stage, database, 0)
        database.sql(f"SELECT count(acemq.outbox_add('', %s, {column}, content_type => %s)) FROM bodies",
                     (QUEUE, content_type))
        await_until(lambda: not database.sql("SELECT 1 FROM acemq.outbox LIMIT 1"), 300, "the queue is full",
                    interval=0.2)
        stage.await_quiet()
        with consume.consumer(database):
            result = consume.rate(database, count)
        assert database.value("SELECT bool_and(payload IS NOT NULL) FROM effects")
        return result

    database.sql(consume.SCHEMA)
    runs = alternate(stage.rounds, {"json": lambda: rate("plain", "application/json"),
                                    "avro": lambda: rate("avro", "application/vnd.acemq.avro")})
    yield figure("avro", "consumer, against one of JSON", "messages/s", runs["avro"], runs["json"], "higher", 0.85)


def measure(stage):
    """Figures, one at a time; --match takes decode or consumer."""
    count = 10_000 if stage.quick else 50_000
    with stage.database("avro") as database:
        prepare(database, count)
        for group in (decode, consumer):
            if stage.wants(group.__name__):
                yield from group(stage, database, count)
