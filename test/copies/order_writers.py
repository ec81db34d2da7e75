"""Concurrent writers of the tables of docs/views/copies.md.

They work in rounds.  In each, all take their snapshots together, and then write the same two orders.  Later rounds move
on to other orders, so that no later write repairs what a race has left behind.
"""

import concurrent.futures
import contextlib
import io
import random
import threading

import psycopg2

from cluster import fetch

WRITERS = 3
LEVELS = ["READ COMMITTED", "READ COMMITTED", "REPEATABLE READ", "REPEATABLE READ", "SERIALIZABLE"]
# shop_app has what the page grants, if anything, and may write orders and lines.  support may only rename customers.
ROLES = """
    CREATE ROLE support LOGIN;
    GRANT SELECT, INSERT, UPDATE, DELETE ON orders, lines TO shop_app;
    GRANT SELECT, UPDATE ON customers TO support;
"""
NEW_ORDER = "INSERT INTO public.orders VALUES ({id}, {customer}, {n})"
NEW_LINE = "INSERT INTO public.lines (order_id, seats) VALUES ({id}, {n})"
FIRST_LINE = "(SELECT min(id) FROM public.lines WHERE order_id = {id})"
PUBLISH = "UPDATE public.orders SET draft = false WHERE id = {id}"
RENAME = "UPDATE public.customers SET name = 'name {n}' WHERE id = {customer}"
STATEMENTS = [
    NEW_ORDER + " ON CONFLICT DO NOTHING",
    NEW_ORDER + " ON CONFLICT (id) DO UPDATE SET total = excluded.total, customer_id = excluded.customer_id",
    f"WITH o AS ({NEW_ORDER} RETURNING id) INSERT INTO public.lines (order_id, seats) SELECT id, 1 FROM o",
    """MERGE INTO public.orders o USING (VALUES ({id}), ({other})) v (id) ON o.id = v.id
       WHEN MATCHED THEN UPDATE SET total = {n} WHEN NOT MATCHED THEN INSERT VALUES (v.id, {customer}, {n})""",
    "UPDATE public.orders SET total = total + 1 WHERE id IN ({id}, {other})",
    "UPDATE public.orders SET total = total WHERE id = {id}",
    "UPDATE public.orders SET customer_id = {customer} WHERE id = {id}",
    "UPDATE public.orders SET id = id + 100000 * {n} WHERE id = {id}",
    "UPDATE public.orders SET draft = NOT draft WHERE id = {id}",
    "DELETE FROM public.orders WHERE id = {id}",
    "INSERT INTO public.lines (order_id, seats) SELECT {id}, generate_series(1, 3)",
    "UPDATE public.lines SET seats = {n} WHERE id = " + FIRST_LINE,
    "UPDATE public.lines SET order_id = {other} WHERE id = " + FIRST_LINE,
    "DELETE FROM public.lines WHERE id = " + FIRST_LINE,
    "COPY public.lines (order_id, seats) FROM STDIN",
    NEW_LINE,
    PUBLISH,
]
EXPECTED = (psycopg2.errors.SerializationFailure, psycopg2.errors.DeadlockDetected)


def add_orders(db, first, last):
    """Half of them are drafts, and some ids stay free."""
    db.sql("""INSERT INTO customers SELECT n, 'name' FROM generate_series(%(first)s, %(last)s) n ON CONFLICT DO NOTHING;
              INSERT INTO orders SELECT n, n, n, mod(n, 2) = 0 FROM generate_series(%(first)s, %(last)s) n
              WHERE mod(n, 5) <> 0""", {"first": first, "last": last})


def plan(draw, number, first):
    """A writer's statements for a round, each with its values and whether its savepoint is rolled back."""
    # In every third round the writers add lines to a draft, which sends nothing, while one of them publishes it.
    is_draft_round = first % 3 == 0
    for _ in range(1 if is_draft_round else draw.randint(1, 3)):
        ids = [first, first + 1] if is_draft_round else draw.sample([first, first + 1], 2)
        choices = [RENAME] if number == 0 else [PUBLISH if number == 1 else NEW_LINE] if is_draft_round else STATEMENTS
        values = {"id": ids[0], "other": ids[1], "n": draw.randrange(1, 1000),
                  "customer": first + (1 if is_draft_round else draw.randrange(2))}
        yield draw.choice(choices), values, draw.random() < 0.15


def run(session, statement, values):
    if statement.startswith("COPY"):
        session.cursor().copy_expert(statement, io.StringIO("{id}\t{n}\n{other}\t{n}\n".format(**values)))
    else:
        fetch(session, statement.format(**values))


def write_round(session, draw, number, first, together, expected):
    """Returns whether it has committed.  All is drawn beforehand, so that a failure does not change later rounds."""
    steps, is_immediate, ends_well = list(plan(draw, number, first)), draw.random() < 0.4, draw.random() < 0.9
    fetch(session, f"SET TRANSACTION ISOLATION LEVEL {draw.choice(LEVELS)}; SELECT")
    together.wait()
    try:
        fetch(session, f"SET CONSTRAINTS ALL {'IMMEDIATE' if is_immediate else 'DEFERRED'}")
        for statement, values, is_undone in steps:
            fetch(session, "SAVEPOINT step")
            try:
                run(session, statement, values)
            except psycopg2.IntegrityError:
                is_undone = True
            fetch(session, "ROLLBACK TO step" if is_undone else "RELEASE step")
        if ends_well:
            session.commit()
        return ends_well
    except expected:
        return False
    finally:
        session.rollback()


def write(db, seed, first, last, expected=EXPECTED):
    """Run a round for each pair of the orders from `first` to `last`."""
    together = threading.Barrier(WRITERS + 1, timeout=120)

    def writer(number):
        draw = random.Random(f"{seed} {first} {number}")
        user = "shop_app" if number else "support"
        with contextlib.closing(db.connect(user=user, options="-c search_path= -c timezone=Asia/Tokyo")) as session:
            try:
                return sum(write_round(session, draw, number, one, together, expected) for one in range(first, last, 2))
            except BaseException:
                together.abort()
                raise

    with concurrent.futures.ThreadPoolExecutor(WRITERS + 1) as pool:
        futures = [pool.submit(writer, number) for number in range(WRITERS + 1)]
    for future in sorted(futures, key=lambda one: isinstance(one.exception(), threading.BrokenBarrierError)):
        assert future.result() > 0, "a writer has committed nothing"
