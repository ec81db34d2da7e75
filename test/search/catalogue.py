"""The products of docs/views/search.md, with the page's statements and commands."""

import contextlib
import itertools
import pathlib
import random
import threading
from typing import Any

import psycopg2

import managed
from checks import await_empty_outbox, await_until
from cluster import fetch
from search_engine import PROGRAM, Engine, Program, printed, unsettled

IDS = 150
TEXTS = ("kettle", "two\nlines\r\n", '"}\n{"delete": {"_id": "1"}}\n', "back\\slash", "Grüße \u2028 \U0001f600", "")
WRITES = (
    "INSERT INTO products VALUES (%(id)s, %(text)s, %(n)s / 100.0) ON CONFLICT DO NOTHING",
    "INSERT INTO products VALUES (%(id)s, %(text)s, 1) ON CONFLICT (id) DO UPDATE SET title = excluded.title",
    "UPDATE products SET price = %(n)s / 100.0 WHERE id = %(id)s",
    "UPDATE products SET listed = NOT listed WHERE id = %(id)s",
    "DELETE FROM products WHERE id = %(id)s",
    "INSERT INTO variants SELECT %(n)s, id, %(text)s, 1 FROM products WHERE id = %(id)s ON CONFLICT DO NOTHING",
    "UPDATE variants SET stock = %(n)s WHERE product_id = %(id)s",
    "UPDATE variants SET product_id = %(id)s WHERE product_id = %(id)s + 1",
    "DELETE FROM variants WHERE product_id = %(id)s")


class WrongIndex(AssertionError):
    pass


class Catalogue:
    """The page's tables, view and queue.  In the plain install their owner is no superuser."""

    def __init__(self, db: Any):
        self.db, self.vhost = db, db.vhost
        self.owner = managed.OWNER if db.is_plain else "postgres"
        if db.is_plain:
            db.serve(self.owner)
        self.run(printed("sql", "CREATE TABLE"))
        self.run(printed("sql", "state_define"))
        self.run(printed("sql", "declare_queue('products-1')"))

    def run(self, script: str) -> Any:
        """Send each statement by itself, as psql does.  Returns the last rows."""
        with contextlib.closing(self.db.connect(True, user=self.owner)) as session:
            return [fetch(session, statement) for statement in script.split(";\n") if statement.strip()][-1]

    def write(self, seed: str, count: int, until: threading.Event) -> None:
        """At least so many transactions, of which some roll back."""
        draw = random.Random(seed)
        with contextlib.closing(self.db.connect(user=self.owner)) as session:
            fetch(session, "SET lock_timeout = '100 ms'")
            session.commit()
            for done in itertools.count():
                if done >= count and until.wait(0.1):
                    return
                with contextlib.suppress(psycopg2.errors.LockNotAvailable, psycopg2.errors.DeadlockDetected,
                                         psycopg2.errors.ForeignKeyViolation):
                    for statement in draw.choices(WRITES, k=draw.randint(1, 3)):
                        fetch(session, statement, {"id": draw.randrange(IDS), "n": draw.randrange(100_000),
                                                   "text": draw.choice(TEXTS)})
                    if draw.random() < 0.9:
                        session.commit()
                session.rollback()

    def await_sent(self) -> None:
        await_until(lambda: not self.run("SELECT FROM acemq.state_diff('products', 'product', 'product_state')"), 120,
                    lambda: self.db.sql("SELECT to_jsonb(c) FROM acemq.consumers c"), 0.1)
        await_empty_outbox(self.db)


class IndexedCatalogue(Catalogue):
    """With the page's index, and the programs that feed it."""

    def __init__(self, stack: contextlib.ExitStack, db: Any, engine: Engine):
        super().__init__(db)
        self.stack, self.engine = stack, engine
        self.programs: list[Program] = []
        stack.callback(engine.delete_indexes)
        engine.shell(printed("sh", "mappings"))

    def start(self, path: pathlib.Path = PROGRAM) -> Program:
        program = self.stack.enter_context(Program(self.vhost, f"http://{self.engine.address}/products-1", path))
        self.programs.append(program)
        return program

    def supervise(self) -> None:
        for program in self.programs:
            program.supervise()

    def await_empty(self, queue: str = "products-1") -> None:
        await_until(lambda: self.supervise() or unsettled(self.vhost, queue) == 0, 120, f"{queue} is empty", 0.1,
                    (RuntimeError,))  # the queue has no leader yet

    def compare(self, queue: str = "products-1") -> None:
        """Once the queue is empty, a search must find the view's rows at the first try."""
        self.await_sent()
        self.await_empty(queue)
        view = dict(self.db.sql("SELECT id::text, to_jsonb(v) FROM product_state v"))
        found = self.engine.found()
        assert view
        if found != view:
            wrong = [(view.get(id), found.get(id)) for id in view | found if view.get(id) != found.get(id)]
            raise WrongIndex(f"{len(wrong)} documents differ, as (view, index): {wrong[:5]}")
        assert self.vhost.count(f"{queue}.dlq") == 0
