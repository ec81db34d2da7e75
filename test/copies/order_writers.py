"""Concurrent writers of the tables of docs/how-to/copies.md.

They work in rounds.  In each, all take their snapshots together, and then write the same two orders.  Later rounds move on
to other orders, so that no later write repairs what a race has left behind.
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
# shop_app has what the page grants, and may write orders and lines.  support may only rename customers.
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
    *[NEW_LINE, PUBLISH] * 4,
]
EXPECTED = (psycopg2.errors.SerializationFailure, psycopg2.errors.DeadlockDetected, psycopg2.IntegrityError)


def add_orders(db, first, last):
    """Half of them are drafts, and some ids stay free."""
    db.sql("""INSERT INTO customers SELECT n, 'name' FROM generate_series(%(first)s, %(last)s) n ON CONFLICT DO NOTHING;
              INSERT INTO orders SELECT n, n, n, mod(n, 2) = 0 FROM generate_series(%(first)s, %(last)s) n
              WHERE mod(n, 5) <> 0""", {"first": first, "last": last})


def run(session, draw, statement, first):
    ids = draw.sample([first, first + 1], 2)
    values = {"id": ids[0], "other": ids[1], "customer": first + draw.randrange(2), "n": draw.randrange(1, 1000)}
    if statement.startswith("COPY"):
        session.cursor().copy_expert(statement, io.StringIO("{id}\t{n}\n{other}\t{n}\n".format(**values)))
    else:
        fetch(session, statement.format(**values))


def write_round(session, draw, statements, first, together):
    fetch(session, f"SET TRANSACTION ISOLATION LEVEL {draw.choice(LEVELS)}; SELECT")
    together.wait()
    if draw.random() < 0.4:
        fetch(session, "SET CONSTRAINTS ALL IMMEDIATE")
    # Drawn beforehand, so that a failure does not change the later rounds.
    steps = [(draw.choice(statements), draw.random(), random.Random(draw.random())) for _ in range(draw.randint(1, 3))]
    ends_well = draw.random() < 0.9
    try:
        for statement, luck, own_draw in steps:
            fetch(session, "SAVEPOINT step")
            try:
                run(session, own_draw, statement, first)
            except psycopg2.IntegrityError:
                luck = 0
            fetch(session, "ROLLBACK TO step" if luck < 0.15 else "RELEASE step")
        if ends_well:
            session.commit()
        return ends_well
    except EXPECTED:
        return False
    finally:
        session.rollback()


def write(db, seed, first, last):
    """Run a round for each pair of the orders from `first` to `last`."""
    together = threading.Barrier(WRITERS + 1, timeout=120)

    def writer(number):
        draw = random.Random(f"{seed} {first} {number}")
        user, statements = ("shop_app", STATEMENTS) if number else ("support", [RENAME])
        with contextlib.closing(db.connect(user=user, options="-c search_path= -c timezone=Asia/Tokyo")) as session:
            try:
                return sum(write_round(session, draw, statements, one, together) for one in range(first, last, 2))
            except BaseException:
                together.abort()
                raise

    with concurrent.futures.ThreadPoolExecutor(WRITERS + 1) as pool:
        futures = [pool.submit(writer, number) for number in range(WRITERS + 1)]
    for future in sorted(futures, key=lambda one: isinstance(one.exception(), threading.BrokenBarrierError)):
        assert future.result() > 0, "a writer has committed nothing"
