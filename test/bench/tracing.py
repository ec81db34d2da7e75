"""A SQL consumer whose spans are exported, against the same consumer and messages without an endpoint."""

import contextlib

from consume import SCHEMA, consumer, prepare, rate
from figures import figure
from otlp import Collector, exporting
from pgbench import alternate


def consume_rate(stage, database, count, sampled_every, url):
    """Every message has a trace context.  The queue is filled before the endpoint is set."""
    prepare(stage, database, 0)
    stage.fill(database, count, 300, headers="jsonb_build_object('traceparent', concat('00-', md5(n::text), '-',"
               f" left(md5(n::text), 16), CASE mod(n, {sampled_every}) WHEN 0 THEN '-01' ELSE '-00' END))")
    database.sql("SELECT acemq.relay_resume()")
    stage.await_status(database, lambda status: status["pending"] == 0)
    stage.await_quiet()
    with exporting(stage.cluster, url) if url else contextlib.nullcontext(), consumer(database):
        result = rate(database, count)
        problems = database.sql("SELECT detail FROM acemq.doctor() WHERE \"check\" = 'span export' AND NOT ok")
    assert not problems, problems
    return result


def measure(stage):
    if not stage.wants("spans"):
        return
    count = 20_000 if stage.quick else 50_000
    with stage.database("tracing") as database, Collector(keeps=False) as collector:
        database.sql(SCHEMA)
        runs = alternate(stage.rounds, {"few": lambda: consume_rate(stage, database, count, 100, collector.url),
                                        "untraced": lambda: consume_rate(stage, database, count, 1, None),
                                        "all": lambda: consume_rate(stage, database, count, 1, collector.url)})
        assert collector.requests
    for name, side, must in (("1 % of messages sampled", "few", 0.97), ("all messages sampled", "all", 0.8)):
        yield figure("tracing", name, "messages/s", runs[side], runs["untraced"], "higher", must)
