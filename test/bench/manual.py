"""The figures that docs/reference/performance.md shows, and writing them into its tables."""

import pathlib
import re

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/reference/performance.md"

# The first cell of a row: the part that measures it, and the start of the figure's name.
ROWS = {
    "`outbox_add`, one per transaction": ("add", "one a transaction, 1 client, 300 B, commit on, text"),
    "`outbox_add`, 1,000 in a statement": ("add", "1,000 a statement, 1 client, 300 B, commit on, text"),
    "Business transaction, 8 clients": ("add", "business transaction, 8 clients, 300 B, commit on, text"),
    "`outbox_trigger`, inserting a row": ("trigger", "outbox_trigger, insert 1 row"),
    "WAL per message": ("cost", "WAL of a message"),
    "Relay": ("relay", "quorum queue, 300 B, window 1000"),
    "Relay, 8 kB messages": ("relay", "quorum queue, 8000 B, window 1000"),
    "`acemq-relay`": ("managed", "acemq-relay against"),
    "`outbox_add` of the plain SQL install": ("managed", "outbox_add in PL/pgSQL"),
    "`outbox_claim` and `outbox_mark_published`, per message": ("own", "outbox_claim"),
    "Commit to delivery, p50": ("latency", "quorum queue, idle, p50"),
    "Commit to delivery, p99": ("latency", "quorum queue, idle, p99"),
    "Due time to delivery, p99": ("cost", "due time to delivery, p99"),
    "Worker's memory, 8 kB messages": ("cost", "private memory of the worker"),
    "Consumer, default options": ("consume", "default options"),
    "Consumer, best options": ("consume", "concurrency"),
    "Batch handler, default options": ("batches", "default options"),
    "Batch handler, best options": ("batches", "best options"),
    "Batch handler of `jsonb[]`, best options": ("batches", "payloads only"),
    "Batch handler, 1 message in 1,000 fails": ("batches", "1 in 1,000 fails"),
    "Batch handler, every message fails": ("batches", "every message fails"),
    "Consumer, dead letters in the table": ("batches", "in table, single"),
    "Batch handler, dead letters in the table": ("batches", "in table, batches"),
    "Handler's memory, batches of 1 MB messages": ("batches", "private memory"),
    "`acemq-relay`, single messages": ("managed-consume", "single messages"),
    "`acemq-relay`, the database 2 ms away": ("managed-consume", "the database 2 ms away"),
    "`acemq-relay`, batch handler": ("managed-consume", "batch handler"),
    "`acemq-relay`, batch handler of `jsonb[]`": ("managed-consume", "payloads only"),
    "`acemq-relay`, single messages, dead letters in the table": ("managed-consume", "in table, single"),
    "`acemq-relay`, batch handler, dead letters in the table": ("managed-consume", "in table, batches"),
    "`acemq-relay`, failures with 2,500 tables": ("managed-consume", "failures with 2,500"),
    "`acemq-relay`, traffic with 100 idle consumers": ("managed-consume", "traffic with"),
    "`acemq-relay`'s memory, 1 MB messages": ("managed-consume", "peak memory"),
    "Stream reader": ("consume", "stream reader"),
    "Publish to committed effect, p50": ("consume", "publish to committed effect"),
    "`request`, round trip, p50": ("request", "round trip"),
    "`replay`": ("request", "replay"),
    "`dead_letter_retry`, 100,000 rows": ("request", "dead_letter_retry"),
    "Local saga steps": ("saga", "local steps"),
    "Local saga steps, beside 100,000 sleeping runs": ("saga", "beside"),
    "`avro_decode`, 20 fields": ("avro", "decode 20 fields"),
    "Avro consumer": ("avro", "consumer"),
    "Consumer with spans, 1 % sampled": ("tracing", "1 %"),
    "Consumer with spans, all sampled": ("tracing", "all"),
}

PARTS = {part for part, _ in ROWS.values()}

# The cases that give those figures, as the parts name them to Stage.wants().
CASES = {
    "spans",
    "one a transaction, 1 client, 300 B, commit on", "1,000 a statement, 1 client, 300 B, commit on",
    "business transaction, 8 clients, 300 B, commit on", "quorum queue, 300 B, window 1000",
    "quorum queue, 8000 B, window 1000", "quorum queue, idle", "WAL", "due time",
    "memory", "round_trip", "replay", "rates", "failures", "latency", "decode", "consumer",
    "single", "distant", "arrays", "in_table", "large_schema", "idle", "dead_letter_retry",
    "outbox_claim and outbox_mark_published, extension",
    "acemq-relay against the built-in relay", "outbox_add in PL/pgSQL against C, one per transaction",
}


def two_digits(value):
    rounded = float(f"{value:.2g}")
    return f"{rounded:,.0f}" if rounded >= 10 else f"{rounded:#.2g}"


def write(figures):
    """Replace the second and third cell of each row that was measured."""
    text = PAGE.read_text()
    for label, (part, name) in ROWS.items():
        figure = next((f for f in figures if f["part"] == part and f["name"].startswith(name)), None)
        if figure:
            ratio = two_digits(figure["ratio"]) + " x" if "ratio" in figure else ""
            text, found = re.subn(rf"^\| {re.escape(label)} \|[^|]*\|[^|]*\|",
                                  f"| {label} | {two_digits(figure['ours'])} {figure['unit']} | {ratio} |",
                                  text, flags=re.M)
            if not found:
                raise SystemExit(f'{PAGE.name} has no row "{label}"')
    PAGE.write_text(text)
