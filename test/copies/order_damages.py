"""What makes the copies of docs/views/copies.md stale, and the one call that the page gives for each."""

import concurrent.futures
import contextlib
import itertools
import threading

from checks import await_until
from cluster import fetch
from manual import edited
from order_scripts import StateDefine
from order_writers import EXPECTED

VIEW, DEFINE, REFRESH = StateDefine.view, StateDefine.define, StateDefine.after_truncate
DOUBLED = edited(VIEW, "id, total,", "id, 2 * total AS total,")
SCALED = "CREATE OR REPLACE FUNCTION scaled(n numeric) RETURNS numeric LANGUAGE sql STABLE AS 'SELECT {} * n';"
DROP_TRIGGERS = r"""
    DO $$ DECLARE name name; BEGIN
        FOR name IN SELECT tgname FROM pg_trigger WHERE tgrelid = 'orders'::regclass AND tgname ~ '^acemq_state_' LOOP
            EXECUTE format('DROP TRIGGER %I ON orders', name);
        END LOOP;
    END $$"""


def deploy(statements):
    return f"SELECT acemq.deploy_begin(); {statements} SELECT acemq.deploy_end();"


# Each has steps.  A step is what happens before some writes, and then the only call that follows them.
DAMAGES = {
    "a trigger is dropped": [(DROP_TRIGGERS, DEFINE)],
    "a trigger is disabled": [("ALTER TABLE orders DISABLE TRIGGER USER", DEFINE)],
    "a migration runs forwards and backwards": [(DOUBLED, DEFINE), (VIEW, DEFINE)],
    "a function changes": [(SCALED.format(3) + edited(VIEW, "id, total,", "id, scaled(total) AS total,"), DEFINE),
                           (SCALED.format(5), DEFINE), (VIEW, DEFINE)],
    "the view is dropped": [("DROP VIEW order_state; ALTER TABLE orders ALTER total TYPE numeric USING total + 1;"
                             + VIEW, DEFINE)],
    "a deploy is rolled back": [(deploy(DEFINE) + deploy(""), deploy(DEFINE))],
    "a table is truncated": [("TRUNCATE lines", REFRESH)],
    "writes fire no trigger": [("ALTER TABLE orders DISABLE TRIGGER USER",
                                "ALTER TABLE orders ENABLE TRIGGER USER;" + REFRESH)],
}


def migrate(sender, script):
    """A migration can deadlock with writers, and is then repeated."""
    await_until(lambda: sender.run(script + "; SELECT"), ignoring=EXPECTED)


@contextlib.contextmanager
def restless_parent(db):
    """Renames the first customer without a pause."""
    done = threading.Event()

    def rename():
        with contextlib.closing(db.connect(True)) as session:
            for number in itertools.count():
                with contextlib.suppress(*EXPECTED):
                    fetch(session, "UPDATE customers SET name = %s WHERE id = 1", (f"name {number}",))
                if done.wait(0.01):
                    return

    with concurrent.futures.ThreadPoolExecutor() as pool:
        renaming = pool.submit(rename)
        try:
            yield
        finally:
            done.set()
        renaming.result()
