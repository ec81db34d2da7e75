"""The first load of a search index as docs/views/search.md does it, beside a loop that posts a file."""

import functools
import itertools
import json
import pathlib
import time
from collections.abc import Iterator
from typing import Any

import processes
from checks import await_empty_outbox, await_until
from cluster import Database
from figures import figure
from pgbench import alternate
from search_engine import Engine, Program, printed, unsettled
from stage import MB, Stage
from views import INSTALLS, database_of

ROWS = """
    TRUNCATE products, variants;
    INSERT INTO products SELECT n, 'Steel kettle ' || md5(n::text), n / 100.0 FROM generate_series(1, %(count)s) n;
    INSERT INTO variants SELECT n, (n + 2) / 3, 'colour ' || n %% 12, n %% 50 FROM generate_series(1, 3 * %(count)s) n;
    ANALYZE"""
BODIES = """SELECT id, (to_jsonb(v) || '{"revision": 1798970400123456, "deleted": false}')::text FROM product_state v"""
BATCH = 1000


class Load:
    """Each way fills a new index, and returns its documents a second."""

    def __init__(self, stage: Stage, database: Database, engine: Engine):
        self.stage, self.database, self.engine, self.count = stage, database, engine, stage.size(100_000)
        self.memory: list[float] = []
        database.sql(printed("sql", "CREATE TABLE"))
        database.sql(ROWS, {"count": self.count})
        database.sql(printed("sql", "state_define"))
        for statement in printed("sql", "declare_queue('products-1')").splitlines():
            database.sql(statement)
        self.file = pathlib.Path(processes.new_dir("documents"), "bulk")
        self.file.write_text("".join(
            json.dumps({"index": {"_id": str(id), "version": 1, "version_type": "external_gte"}}) + f"\n{body}\n"
            for id, body in database.sql(BODIES)))

    def begin(self) -> float:
        self.engine.delete_indexes()
        self.engine.shell(printed("sh", "mappings"))
        self.database.sql("VACUUM")
        self.database.sql("CHECKPOINT")
        self.stage.begin_log()
        self.stage.await_quiet()
        return time.monotonic()

    def end(self, began: float) -> float:
        seconds = time.monotonic() - began
        self.engine.call("POST", "/products/_refresh")
        assert self.engine.call("GET", "/products/_count")["count"] == self.count
        return self.count / seconds

    def program(self) -> Program:
        return Program(self.stage.vhost, f"http://{self.engine.address}/products-1")

    def send_all(self) -> None:
        self.database.sql(printed("sql", "queue => 'products-1'"))
        await_empty_outbox(self.database)

    def await_indexed(self) -> None:
        await_until(lambda: unsettled(self.stage.vhost, "products-1") == 0, 600, interval=0.1)

    def from_the_file(self) -> float:
        began = self.begin()
        with self.file.open("rb") as lines:
            while batch := b"".join(itertools.islice(lines, 2 * BATCH)):
                assert not self.engine.call("POST", "/products-1/_bulk?filter_path=errors", batch)["errors"]
        return self.end(began)

    def from_the_view(self) -> float:
        with self.program():
            began = self.begin()
            self.send_all()
            self.await_indexed()
            return self.end(began)

    def from_the_queue(self) -> float:
        self.send_all()
        began = self.begin()
        with self.program() as program:
            self.await_indexed()
            peak = pathlib.Path(f"/proc/{program.process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]
            self.memory.append(int(peak) * 1024 / MB)
            return self.end(began)


def measure(stage: Stage) -> Iterator[dict[str, Any]]:
    with Engine("opensearch", java_options="-Xms1g -Xmx1g") as engine:
        for install, name in INSTALLS.items():
            with database_of(stage, install) as database:
                load = Load(stage, database, engine)
                load.from_the_file()  # the engine compiles its code
                ways = [Load.from_the_file, Load.from_the_view] + [Load.from_the_queue] * (install == "extension")
                rates = alternate(stage.rounds, {way: functools.partial(way, load) for way in ways})
                file, view, *queue = rates.values()
                yield figure(f"{name}: First load of a search index", "documents/s", view, file)
                if queue:
                    yield figure("The search program on a full queue", "documents/s", *queue, file)
                    yield figure("The search program's peak memory", "MB", load.memory)
