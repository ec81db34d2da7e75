"""A row's changes go from each page's printed sender, through its stack's route or program, into the receiver's copy.

The sender and the receiver have a database each.  ACEMQ_ROW_SEED chooses other changes.
"""

import concurrent.futures
import contextlib
import os
import random
import re
import subprocess

import pytest

import managed
from cluster import fetch
from manual import code_block, edited
from receiver_app import COMMIT, WORK, Receiver, built, by_sale, lock_waits
from route_app import Application
from stacks import Route, cases

pytestmark = [pytest.mark.long_only, pytest.mark.timeout(1800),
              pytest.mark.parametrize("sender", cases("SENDERS"), ids=lambda sender: sender.consumer.name)]

SEED = os.environ.get("ACEMQ_ROW_SEED", "1")
WRITERS = 3
DELETE = edited(code_block("outbox/drivers.md", containing="DELETE FROM sales"), "id = 1", "id = %s")


class Shop:
    """The sender's processes, and what the sales must be after the work that they were given."""

    def __init__(self, db, writers):
        self.db, self.writers = db, writers
        self.random = random.Random(SEED)
        self.sales = {}  # by id: the total, the revision, and whether it is deleted

    def run(self, commands):
        """The writers share the commands, and work at the same time.  Returns their answers."""
        shares = [(writer, commands[number::WRITERS]) for number, writer in enumerate(self.writers)]
        for writer, share in shares:
            writer.stdin.writelines(f"{sale} {amount}\n" for sale, amount in share)
            writer.stdin.flush()
        return {next(line for line in writer.stdout if line.startswith(("done", "failed"))).strip()
                for writer, share in shares for _ in share}

    def place(self, count):
        assert self.run([(0, self.random.randrange(100)) for _ in range(count)]) == {"done"}
        for sale, total in self.db.sql("SELECT id, total FROM sales ORDER BY id"):
            self.sales.setdefault(sale, (total, 1, False))

    def change(self, sales):
        commands = [(sale, self.random.randrange(1, 100)) for sale in sales]
        assert self.run(commands) == {"done"}
        for sale, amount in commands:
            total, revision, _ = self.sales[sale]
            self.sales[sale] = total + amount, revision + 1, False

    def delete(self, sale):
        self.db.sql(DELETE, (sale,))
        total, revision, _ = self.sales[sale]
        self.sales[sale] = total, revision + 1, True
        (answer,) = self.run([(sale, 1)])
        assert answer.startswith("failed"), "a deleted sale was changed"

    def existing(self):
        return [sale for sale, (_, _, is_deleted) in self.sales.items() if not is_deleted]

    def pick(self):
        return self.random.choice(self.existing())

    def work(self):
        self.place(6)
        self.change([self.pick() for _ in range(30)])
        self.delete(self.pick())

    def assert_source(self):
        rows = [(sale, *self.sales[sale][:2]) for sale in self.existing()]
        assert self.db.sql("SELECT id, total, revision FROM sales ORDER BY id") == rows, "a change was lost"

    def messages(self):
        return [(sale, revision) for sale, (_, last, _) in self.sales.items() for revision in range(1, last + 1)]


def receiver(db, consumer, edit):
    if isinstance(consumer, Route):
        return Application(db, consumer, edit)
    return Receiver(db, consumer, edit(consumer.source))


@contextlib.contextmanager
def services(sales, sender, recipes, edit=str):
    project, command = built(sender.build, recipes)
    project.connect(sales)
    sales.vhost.delete("billing")
    with contextlib.ExitStack() as stack:
        writers = []
        for _ in range(WRITERS):
            writers.append(stack.enter_context(subprocess.Popen(
                ["bash", "-c", f"exec env {command}"], cwd=project.directory, env=os.environ | project.environment,
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)))
            stack.callback(writers[-1].kill)
        reports = stack.enter_context(managed.relaying_database(sales.cluster, "reports", sales.vhost))
        yield Shop(sales, writers), stack.enter_context(receiver(reports, sender.consumer, edit))


def check(shop, app, dead=()):
    """Wait for every message but these dead letters, and compare the two services."""
    shop.assert_source()
    expected = set(shop.messages()) - set(dead)
    app.wait(lambda: app.assert_no_dead_letter() or expected <= set(app.handled()),
             lambda: f"there are receipts for {expected - set(app.handled())}")
    app.db.sql("SELECT acemq.outbox_sweep('2 min')")
    assert sorted(app.handled()) == sorted(expected), "a follow-up was repeated"
    assert {row[0]: row[1:] for row in app.db.sql("TABLE sale_copies")} == shop.sales, "the copy is stale"


def check_in_order(shop, app):
    check(shop, app)
    assert by_sale(app.handled()) == shop.messages(), "a message was overtaken"


def change_one_row_at_once(shop, app):
    """Every writer has begun before any can write."""
    shop.place(1)
    with concurrent.futures.ThreadPoolExecutor() as pool, shop.db.connect() as rival:
        fetch(rival, "SELECT FROM sales FOR UPDATE")
        changes = pool.submit(shop.change, [shop.pick()] * WRITERS)
        app.wait(lambda: changes.done() or lock_waits(shop.db, "shop") == WRITERS, "every writer waits")
    changes.result()
    shop.assert_source()


def pause_the_relay(shop, app):
    """Afterwards the broker at first returns the creations, so only their key keeps the changes behind them."""
    with shop.db.vhost.channel() as channel, app.db.relay_stopped():
        with shop.db.relay_stopped():
            shop.work()
            channel.queue_unbind("reports", "orders", "order.placed")
        app.wait(lambda: shop.db.sql("SELECT FROM acemq.outbox WHERE attempts > 0"), "a creation is returned")
        channel.queue_bind("reports", "orders", "order.placed")


def kill_before_the_acknowledgement(shop, app):
    """The commit completes after the instance has died."""
    with app.holding(COMMIT):
        shop.work()
        app.await_held()
        app.kill()
    app.start()


def poison(shop, app, sale):
    """Make a change a dead letter, and follow it with another.  Returns its sale and revision, and the message."""
    revision = shop.sales[sale][1] + 1
    app.fail(sale, revision, "23514")
    shop.change([sale, sale])
    return (sale, revision), app.take_dead_letter()


def restart_both_servers(shop, app):
    """Both go in the middle of a transaction, and the database stays away beyond all attempts."""
    broker, cluster = shop.db.vhost.broker, shop.db.cluster
    app.is_supervised = True
    with app.holding(WORK):
        shop.work()
        app.await_held()
        broker.stop_app()
    shop.work()
    with app.holding(WORK):
        broker.start_app()
        app.await_subscriptions()
        app.await_held()
        cluster.stop("immediate")
    app.outlast_the_attempts()
    cluster.start()


def run_scenario(shop, app, with_restarts=True):
    change_one_row_at_once(shop, app)
    app.start()
    app.fail(shop.pick(), 2, "40001", times=3)
    pause_the_relay(shop, app)
    check_in_order(shop, app)
    kill_before_the_acknowledgement(shop, app)
    check_in_order(shop, app)

    app.start()
    app.await_subscriptions()
    changed, deleted = shop.random.sample(shop.existing(), 2)
    dead = dict([poison(shop, app, changed), poison(shop, app, deleted)])
    shop.delete(deleted)
    shop.work()
    if with_restarts:
        restart_both_servers(shop, app)
    check(shop, app, dead)

    app.db.sql("DELETE FROM faults")
    for message in dead.values():
        app.send_again(message)
    check(shop, app)
    app.wait(lambda: app.db.vhost.count("reports") == 0, "the queue is empty")
    app.stop()
    check(shop, app)


def test_the_copy_equals_the_source(sales, sender):
    with services(sales, sender, sender.recipes) as (shop, app):
        run_scenario(shop, app)


FAILURES = {"key": "a message was overtaken", "lock": "a change was lost", "revision": "the copy is stale",
            "claim": "a follow-up was repeated"}


@pytest.mark.sampled
@pytest.mark.parametrize("part", FAILURES)
def test_the_scenario_fails_without(sales, sender, part):
    def edit(source):
        if part == "revision":
            return source.replace("WHERE sale_copies.revision < excluded.revision", "")
        if part == "claim":
            claimed = r"\'claimed\'" if source.startswith("<?php") else "'claimed'"
            # The relay skips a key that the route has confirmed, even without a claim.
            calls = "claim|confirm" if isinstance(sender.consumer, Route) else "claim"
            return re.sub(rf"acemq.idempotency_(?:{calls})\((.*?)\)", lambda call: f"coalesce({claimed}, {call[1]})",
                          source)
        return source

    recipes = sender.recipes
    if part == "key":
        recipes = recipes.replace("ordering_key =>", "causation_id =>", 1)
    elif part == "lock":
        recipes = edited(recipes, *sender.unlocked)
    with services(sales, sender, recipes, edit) as (shop, app), pytest.raises(AssertionError, match=FAILURES[part]):
        run_scenario(shop, app, with_restarts=False)
