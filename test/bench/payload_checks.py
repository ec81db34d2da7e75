#!/usr/bin/env python3
"""What checking a payload against its JSON schema adds to outbox_add, in the backend's CPU time and memory.

    dev/run test/bench/payload_checks.py [--instructions] [WORD...]

With words, it measures only the cases whose names contain one of them.  With --instructions, it counts those with
callgrind, for a session that has made the same call before.  docs/reference/performance.md has the figures.
"""

import argparse
import functools
import itertools
import json
import pathlib
import re
import string
import sys
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from callgrind import Counter  # noqa: E402
from cluster import Cluster, Database, fetch  # noqa: E402
from managed import installed_database  # noqa: E402

ADD = "SELECT count(acemq.outbox_add('', %s, payload)) FROM payloads, generate_series(1, %s)"


def record(**properties: Any) -> dict:
    return {"type": "object", "required": list(properties), "properties": properties}


def text(**keywords: Any) -> dict:
    return {"type": "string", **keywords}


LINE = record(sku=text(maxLength=40), quantity={"type": "integer", "minimum": 1}, cents={"type": "integer"})
ORDER = record(id=text(), at=text(), email=text(), status={"enum": ["placed", "paid"]}, note=text(),
               tags={"type": "array", "items": text()}, lines={"type": "array", "items": LINE})
EVENT = record(**ORDER["properties"] | {
    "id": text(format="uuid"), "at": text(format="date-time"), "email": text(format="email"),
    "note": text(maxLength=1000), "tags": {"type": "array", "items": text(), "uniqueItems": True}})
UNION = record(lines={"type": "array", "items": {"oneOf": [
    record(**LINE["properties"] | {"quantity": {"const": n}}) for n in range(1, 9)]}})
TREE = record(name=text(), children={"type": "array", "items": {"$ref": "#"}})
SET_OF_OBJECTS = record(**ORDER["properties"] | {"lines": {"type": "array", "items": LINE, "uniqueItems": True}})
CODES = ["".join(letters) for letters in itertools.product(string.ascii_uppercase, repeat=3)]
FILTER = {"unevaluatedProperties": False, "oneOf": [
    *(record(**{name: {"type": "array", "items": {"$ref": "#"}}}) for name in ("all", "any")), record(field=text())]}
COUNTED_LINES = record(lines={"type": "array", "items": LINE | {"maxProperties": 3}})
WIDE_UNION = record(lines={"type": "array", "items": {"oneOf": [
    record(**LINE["properties"] | {"quantity": {"const": n}}) for n in range(100, 0, -1)]}})


def order(size: int, note: str = "Leave it at the door.") -> dict:
    return {"id": "0b9f6c1e-6f0a-4c57-9d55-3c1f1f0f5a11", "at": "2026-03-01T12:00:00Z", "email": "ann@example.com",
            "status": "paid", "note": note, "tags": ["gift", "web", "new"],
            "lines": [{"sku": f"TEA-{n:06}", "quantity": n % 8 + 1, "cents": 1250} for n in range((size - 220) // 53)]}


def tree(nodes: int) -> dict:
    """Each node has up to three children."""
    shares = [(nodes - 1 + n) // 3 for n in range(3)]
    return {"name": "Green tea", "children": [tree(share) for share in shares if share]}


def chain(depth: int, leaf: dict, key: str, **others: Any) -> dict:
    return functools.reduce(lambda inner, _: {key: [inner], **others}, range(depth), leaf)


def cases() -> dict[str, tuple[dict, Any]]:
    found: dict[str, tuple[dict, Any]] = {
        "event with a long text, 1,400 bytes": (EVENT, order(400, "word " * 200)),
        "set of objects, 400 bytes": (SET_OF_OBJECTS, order(400)),
        "40 lengths, 400 bytes": (record(**{str(n): text(maxLength=n) for n in range(10, 50)}),
                                  {str(n): "ab" for n in range(10, 50)}),
        "chain of 30, 1 kB": (TREE, chain(30, tree(1), "children", name="Green tea")),
        "filter of 30, 350 bytes": (FILTER, chain(30, {"field": "price"}, "all")),
        "counted lines, 70 kB": (COUNTED_LINES, order(70_000)),
        "enum of 5,000, 56 kB": ({"items": {"enum": CODES[:5000]}}, (CODES[:5000] * 2)[:8000]),
        "union of 100, 35 kB": (WIDE_UNION, order(35_000))}
    for name, size in ("400 bytes", 400), ("70 kB", 70_000), ("10 MB", 10_000_000):
        found |= {f"order, {name}": (ORDER, order(size)), f"union of eight, {name}": (UNION, order(size)),
                  f"tree, {name}": (TREE, tree(size // 39))}
    return found


def cost(database: Database, subject: str, size: int) -> tuple[float, float]:
    """The microseconds for one call in the fastest round, and the megabytes by which a new session grows."""
    session = database.connect()
    process = pathlib.Path(f"/proc/{session.get_backend_pid()}")

    def number(file: str, pattern: str) -> int:
        return int(re.findall(pattern, (process / file).read_text())[0])

    calls, times, before = max(1, min(200, 400_000 // size)), [], number("status", r"VmHWM:\s*(\d+)")
    for _ in range(5 if calls > 1 else 2):
        start = number("schedstat", r"\d+")
        fetch(session, ADD, (subject, calls))
        times.append((number("schedstat", r"\d+") - start) / calls / 1000)
        session.rollback()
    growth = (number("status", r"VmHWM:\s*(\d+)") - before) / 1024
    session.close()
    return min(times), growth


def instructions(database: Database, counter: Counter, subject: str, size: int) -> float:
    session = database.connect(application_name="counted")
    calls = 10 if size < 2000 else 1
    fetch(session, ADD, (subject, calls))
    counter.read("counted")
    fetch(session, ADD, (subject, calls))
    count = counter.read("counted")
    session.close()
    return count / calls


def register(database: Database, chosen: dict[str, tuple[dict, Any]]) -> None:
    database.sql("CREATE TABLE payloads (payload text); ALTER TABLE payloads ALTER payload SET STORAGE EXTERNAL")
    for name, (schema, _) in chosen.items():
        database.sql("SELECT acemq.schema_register_as(%s, 1, 'json-schema', %s)", (name, json.dumps(schema)))


def measure(database: Database, counter: Counter | None, name: str, payload: str) -> str:
    database.sql("TRUNCATE payloads; INSERT INTO payloads VALUES (%s)", (payload,))
    subjects = name, "no schema"
    if counter:
        count, other_count = (instructions(database, counter, subject, len(payload)) for subject in subjects)
        return f"{count - other_count:14,.0f} instructions"
    (time, memory), (other_time, other_memory) = (cost(database, subject, len(payload)) for subject in subjects)
    return f"{time - other_time:12,.0f} µs {memory - other_memory:6,.0f} MB"


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure the check of a payload against its JSON schema.")
    parser.add_argument("--instructions", action="store_true")
    parser.add_argument("words", nargs="*", default=[""])
    options = parser.parse_args()
    chosen = {name: case for name, case in cases().items() if any(word in name for word in options.words)}
    with (Cluster({"shared_buffers": "16MB", "fsync": "off", "autovacuum": "off"}) as cluster,
          installed_database(cluster, "extension", "extension") as extension,
          installed_database(cluster, "plain", "plain") as plain):
        for database in extension, plain:
            register(database, chosen)
        counter = Counter(cluster) if options.instructions else None
        for database, (name, (_, value)) in itertools.product((extension, plain), chosen.items()):
            print(f"{database.name:10} {name:36} {measure(database, counter, name, json.dumps(value))}", flush=True)


if __name__ == "__main__":
    main()
