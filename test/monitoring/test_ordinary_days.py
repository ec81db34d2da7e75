"""Routine work and business failures, in a seeded order and under traffic, fail no check that is a page.

The exceptions are those of the manual, and must end by themselves: a pause or a reconnect fails the checks of the
connection, and a consumer waits briefly when it is new or passes to another process.  A distant database and
a neighbouring service fail no ticket either.
"""

import contextlib
import json
import os
import random
import time

import pytest

import ladder
from checks import await_until
from cluster import fetch
from consuming import WAIT, await_consumer, call
from doctor import documented, findings
from managed import Relay, relaying_database
from slow_link import SlowLink
from wall_clock import clocked_database

PAGES = set(documented("Pages"))
CONNECTION = {"broker", "consumers"}
ANSWERED = "SELECT count(DISTINCT request) FROM answers"

SCHEMA = """
CREATE TABLE invoices (n int);
CREATE TABLE answers (request text, error text);
CREATE FUNCTION bill(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    ASSERT m.attempt > 1 OR (m.payload -> 'n')::int % 13 > 0, 'try again';
    INSERT INTO public.invoices VALUES ((m.payload -> 'n')::int);
END $$;
CREATE FUNCTION take_payment(sale jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    IF sale -> 'declined' THEN RAISE 'declined'; END IF;
    RETURN '{}';
END $$;
CREATE FUNCTION note(m acemq.message) RETURNS void LANGUAGE sql
AS $$ INSERT INTO public.answers VALUES ((m).correlation_id, (m).headers ->> 'acemq-error') $$"""

DEFINITIONS = """
SELECT acemq.deploy_begin('shop');
SELECT acemq.declare_exchange('shop'), acemq.declare_queue(%(queue)s), acemq.bind(%(queue)s, 'shop', 'placed');
SELECT acemq.consumer_define(%(name)s, %(queue)s, 'bill', '{"max_attempts": 3, "retry_delay": "20 ms",
    "concurrency": 2, "ordered_by": "payload:key", "idempotency_scope": "billing", "dead_letters": "table"}');
SELECT acemq.declare_queue('cards'), acemq.declare_queue('answers');
SELECT acemq.consumer_define('cards', 'cards', 'take_payment',
                             '{"mode": "serve", "concurrency": 2, "dead_letters": "table"}');
SELECT acemq.consumer_define('answers', 'answers', 'note');
SELECT acemq.deploy_end()"""

MAIL = """
CREATE OR REPLACE FUNCTION mail(jsonb) RETURNS void LANGUAGE sql AS '';
SELECT acemq.deploy_begin('mail'), acemq.declare_queue('mail', 'classic'), acemq.bind('mail', 'amq.topic', 'mail');
SELECT acemq.consumer_define('mail', 'mail', 'mail');
SELECT acemq.deploy_end()"""

SAGAS = {"local": [{"name": "charge", "action": "take_payment"}],
         "remote": [{"name": "charge", "action": {"routing_key": "cards"}, "timeout": "1 h"}],
         "invoice": [{"name": "paid", "wait": "paid", "timeout": "1 s"}]}


class Day:
    def __init__(self, db, others, seed):
        self.db, self.others, self.random = db, others, random.Random(seed)
        self.orders = self.requests = self.declined = 0
        self.excused = set()
        self.may_wait = False

    def order(self, count=1, session=None):
        query = ("SELECT acemq.outbox_add('shop', 'placed', jsonb_build_object('n', n, 'key', n % 5))"
                 f" FROM generate_series({self.orders + 1}, {self.orders + count}) n")
        self.orders += count
        return fetch(session, query) if session else self.db.sql(query)

    def sell(self, declined):
        sale = json.dumps({"declined": declined})
        call(self.db, "outbox_add", "", "cards", sale, reply_to="answers", correlation_id=str(self.requests))
        self.requests += 1
        self.declined += declined
        for saga in () if self.db.is_plain else ("local", "remote"):
            call(self.db, "saga_start", saga, sale)

    def until(self, condition, traffic=True):
        def step():
            if traffic:
                self.order()
                self.sell(self.random.random() < 0.3)
            found = findings(self.db)
            if self.may_wait and " is waiting: " in found.get("consumers", ""):
                del found["consumers"]
            assert not found.keys() & PAGES - self.excused, found
            return condition()

        await_until(step, WAIT, lambda: (findings(self.db), self.db.sql("TABLE acemq.consumers")), 0.15)

    def trade(self, seconds):
        end = time.monotonic() + seconds
        self.until(lambda: time.monotonic() > end)

    def catch_up(self, traffic=True):
        self.order()
        self.sell(False)
        done = (f"SELECT count(*) >= {self.orders} AND ({ANSWERED}) >= {self.requests} AND NOT"
                " EXISTS (SELECT FROM acemq.sagas WHERE finished_at IS NULL AND started_at < %s) FROM invoices")
        now = self.db.value("SELECT now()")
        self.until(lambda: self.db.value(done, (now,)), traffic)

    def release(self, name="billing", queue="billing"):
        with self.handing_over():
            self.db.sql(DEFINITIONS, {"name": name, "queue": queue})

    @contextlib.contextmanager
    def handing_over(self):
        self.may_wait = True
        yield
        self.until(lambda: self.db.value("SELECT bool_and(moving_from IS NULL) FROM acemq.consumers"))
        self.catch_up()
        self.until(lambda: self.db.value("SELECT bool_and(state = 'consuming') FROM acemq.consumers")
                   and "consumers" not in findings(self.db))
        self.may_wait = False

    @contextlib.contextmanager
    def reconnecting(self, *checks):
        """It must end without anybody's help."""
        self.excused = CONNECTION | set(checks)
        yield
        self.catch_up()
        self.trade(3)  # until every process has reported
        self.until(lambda: not findings(self.db).keys() & PAGES)
        self.excused = set()


def rename_a_queue_and_roll_back(day):
    day.release(queue="invoicing")
    day.release()


def rename_a_consumer_and_roll_back(day):
    day.release(name="invoicing")
    day.release()


def migrate(day):
    day.db.sql("ALTER TABLE invoices ADD note text; ALTER FUNCTION bill COST 200")


def migrate_during_a_pause(day):
    call(day.db, "consumer_pause", "billing")
    day.trade(1)
    await_consumer(day.db, "billing", state="paused", in_flight=0)
    day.db.sql("ALTER TABLE invoices ALTER n TYPE bigint")
    call(day.db, "consumer_resume", "billing")


def decline_many_cards(day):
    for _ in range(25):
        day.sell(True)
    day.until(lambda: day.db.value(ANSWERED) == day.requests, traffic=False)


def miss_deadlines(day):
    """Reminders expire in a queue that nobody reads, and half of the invoices are not paid in time."""
    day.db.sql("SELECT acemq.outbox_add('', %s, '{}', expiration => '1 ms') FROM generate_series(1, 12)",
               (day.db.vhost.declare("reminders"),))
    for n in range(0 if day.db.is_plain else 30):
        run = call(day.db, "saga_start", "invoice", "{}")
        if n % 2:
            call(day.db, "saga_signal", run, "paid")


def import_orders(day):
    with day.db.connect() as session:
        day.order(200, session)
        day.trade(4)


def clean_up(day):
    day.db.sql("SELECT acemq.dead_letter_discard(id) FROM acemq.dead_letters; SELECT acemq.idempotency_purge()")
    day.db.sql("VACUUM ANALYZE acemq.outbox")


def pause_and_shrink_the_outbox(day):
    with day.reconnecting():
        call(day.db, "relay_pause")
        day.trade(2)
        day.db.sql("VACUUM FULL acemq.outbox")
        call(day.db, "relay_resume")


def rotate_the_password_and_restart(day):
    secret = day.db.cluster.secret_file("rotated", day.db.vhost.broker.password)
    with day.handing_over() if day.db.is_plain else day.reconnecting("worker"):
        for other in day.others:
            other.stop()
            day.trade(1)
            other.start()
            day.trade(1)
        day.db.configure(password_file=secret)


def maintain_the_broker(day):
    with day.reconnecting():
        day.db.vhost.broker.stop_app()
        try:
            day.trade(1)
        finally:
            day.db.vhost.broker.start_app()


def dump_for_six_minutes(day):
    db = day.db
    with db.connect() as session:
        [(snapshot,)] = fetch(session, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT pg_export_snapshot()")
        db.cluster.run("pg_dump", "--snapshot", snapshot, "--file", os.devnull, "--no-sync",
                       "--dbname", session.dsn)
        day.trade(4)
        # The jump would make a message in flight look old, and the last reports too.
        day.catch_up(traffic=False)
        day.until(lambda: not db.sql("TABLE acemq.outbox_pending"), traffic=False)
        db.clock.set(360)
        await_until(lambda: set(findings(db)) == {"old snapshots"}, WAIT, lambda: findings(db), 0.2)
        day.trade(3)


@contextlib.contextmanager
def neighbour_of(db):
    """Another service in the same virtual host."""
    with relaying_database(db.cluster, db.name + "_neighbour", db.vhost) as neighbour:
        ladder.await_consuming(neighbour)
        yield neighbour


def without_tickets(day, condition):
    def step():
        is_met, found = condition(), findings(day.db)
        assert found.keys() <= PAGES, found  # Day.until() judges those
        return is_met

    day.until(step)


def share_the_ladder(day):
    """The neighbour schedules news to which nobody has subscribed, and our scheduler gets some of them."""
    with neighbour_of(day.db) as neighbour:
        call(neighbour, "declare_exchange", "news", unroutable="drop")
        call(neighbour, "topology_wait", "60 s")

        def has_passed_some_on():
            neighbour.sql("SELECT acemq.schedule_in('1.9 s', 'news', 'k', '{}', via => 'ladder')"
                          " FROM generate_series(1, 5)")
            return day.db.vhost.count("acemq.schedule.10s")

        without_tickets(day, has_passed_some_on)
        reported = time.monotonic() + 2
        without_tickets(day, lambda: time.monotonic() > reported)


def give_a_consumer_to_the_neighbour(day):
    with neighbour_of(day.db) as neighbour:
        # A process that only consumes would report the queue as missing until a relay has declared it.
        call(day.db, "declare_queue", "mail", "classic")
        call(day.db, "topology_wait", "60 s")
        with day.handing_over():
            day.db.sql(MAIL)
        call(day.db, "consumer_pause", "mail")
        await_consumer(day.db, "mail", state="paused")
        neighbour.sql(MAIL)
        await_consumer(neighbour, "mail", state="consuming")
        day.db.sql("SELECT acemq.deploy_begin('mail'); SELECT acemq.deploy_end()")
        without_tickets(day, lambda: not day.db.sql("SELECT FROM acemq.topology WHERE name ~ 'mail'"))


def work_far_from_the_database(day):
    """One relay, 100 ms away, does everything until it has counted all queues twice."""
    db = day.db
    counted = "SELECT bool_and((checked_at > %s + interval '12 s') IS TRUE) FROM acemq.queues"
    for other in day.others:
        other.stop()
    with db.relay_stopped(), SlowLink(db.cluster, 0.1) as link:
        with Relay(db, db.vhost, PGUSER="postgres", PGHOST=link.sockets) as relay:
            with day.reconnecting("relay"):
                await_consumer(db, "billing", state="consuming")
            began = db.value("SELECT now()")
            without_tickets(day, lambda: db.value(counted, (began,)))
            day.catch_up(traffic=False)
            assert relay.stop() == 0
    await_until(lambda: not findings(db), WAIT, lambda: findings(db), 0.1)


BRIEF = [rename_a_consumer_and_roll_back, migrate, decline_many_cards, miss_deadlines, clean_up]
ALL = [*BRIEF, rename_a_queue_and_roll_back, migrate_during_a_pause, import_orders, pause_and_shrink_the_outbox,
       rotate_the_password_and_restart, maintain_the_broker, dump_for_six_minutes]


def live_through(db, events, seed):
    db.sql(SCHEMA)
    for name in () if db.is_plain else SAGAS:
        call(db, "saga_define", name, json.dumps(SAGAS[name]))
    with contextlib.ExitStack() as stack:
        others = [stack.enter_context(Relay(db, db.vhost, command=command, PGUSER="postgres", **db.environment))
                  for command in (("run", "consume", "consume") if db.is_plain else ())]
        day = Day(db, others, seed)
        events = day.random.sample(events, len(events))
        db.sql(DEFINITIONS, {"name": "billing", "queue": "billing"})
        ready = "SELECT bool_and(state = 'consuming') FROM acemq.consumers"
        await_until(lambda: db.value(ready) and not findings(db), WAIT, lambda: findings(db), 0.1)
        for event in events:
            print(event.__name__)
            event(day)
            day.catch_up()
        day.catch_up(traffic=False)
        day.until(lambda: not findings(db), traffic=False)
    assert db.sql("SELECT count(*), count(DISTINCT n) FROM invoices") == [(day.orders, day.orders)]
    # A refusal leaves no idempotency key, so after a reconnect it can be given twice.
    [(accepted, declined)] = db.sql("SELECT count(*) - count(error), count(error) FROM answers")
    assert accepted == day.requests - day.declined and declined >= day.declined


@pytest.mark.long_only
@pytest.mark.both_installs
def test_a_short_day(db):
    live_through(db, BRIEF, 0)


@pytest.mark.parametrize("event", [share_the_ladder, give_a_consumer_to_the_neighbour])
@pytest.mark.long_only
def test_a_day_beside_another_service(db, event):
    live_through(db, [event], 0)


@pytest.mark.long_only
@pytest.mark.plain_only("the extension's relay runs inside the server")
def test_a_day_with_a_distant_database(db):
    live_through(db, [work_far_from_the_database], 0)


@pytest.mark.long_only
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.timeout(1800)
def test_a_whole_day(install, broker, seed):
    with clocked_database(broker) as db:
        live_through(db, ALL, seed)
