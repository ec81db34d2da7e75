"""Random sequences of definitions files under load.

test_random_files_under_load changes many names at once, rolls back, and restarts the servers.  One of its services
keeps the order of its keys.  Another retries and postpones messages, which wait in the outbox.  A third comes and goes.

test_random_histories takes the steps of deploy_history.py: changes that must keep state, that concern another deploy
or database, or that are mistakes.

test_random_leftovers takes those of deploy_leftovers.py, in which a release meets what earlier ones have left.
"""

import contextlib
import itertools
import json
import os
import random
import threading
import time

import pika
import psycopg2
import pytest

import managed
from checks import await_until
from cluster import fetch
from consuming import call
from deploying import broker_bindings, deploy, second_database, service
from doctor import await_clean_doctor
from deploy_history import History
from deploy_leftovers import Leftovers

pytestmark = [pytest.mark.both_installs, pytest.mark.usefixtures("lenient")]

SEEDS = [int(seed) for seed in os.environ.get("ACEMQ_SEEDS", "1 2 3 4").split()]

HANDLERS = """
    CREATE TABLE effects (n serial, service text, sender text, number integer);
    CREATE FUNCTION record(service text, m acemq.message) RETURNS void LANGUAGE sql
        AS $$ INSERT INTO public.effects VALUES (DEFAULT, service, m.payload ->> 'sender', m.payload['n']::int) $$;
    CREATE FUNCTION ordered(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
    BEGIN
        IF m.payload['n']::int % 50 = 7 AND m.attempt = 1 THEN RAISE 'not yet'; END IF;
        PERFORM public.record('ordered', m), pg_sleep(0.005);
    END $$;
    CREATE FUNCTION loose(m acemq.message) RETURNS acemq.ack LANGUAGE plpgsql AS $$
    BEGIN
        IF m.payload['n']::int % 10 = 1 AND m.attempt = 1 THEN RAISE 'not yet'; END IF;
        IF m.payload['n']::int % 10 = 2 AND m.first_seen > now() - interval '4 s' THEN
            RETURN acemq.postpone('2 s');
        END IF;
        PERFORM public.record('loose', m);
        RETURN NULL;
    END $$;
    CREATE FUNCTION extra(m acemq.message) RETURNS void LANGUAGE sql AS $$ SELECT public.record('extra', m) $$;
"""


def calls_of(file):
    """A file is a dict that says which variant of each name and option it has."""
    lines = service(f"ordered.{file['ordered queue']}", f"ordered{file['ordered name']}", handler="ordered",
                    keys=["placed", *["paid"] * file["key"]], type="quorum", ordered_by="payload:sender", concurrency=2,
                    max_attempts=9, retry_delay="50 ms", idempotency_scope="ordered")
    lines += service(f"loose.{file['loose queue']}", f"loose{file['loose name']}", handler="loose",
                     prefetch=5 + 50 * file["prefetch"], max_attempts=9, retry_delay="3 s", idempotency_scope="loose",
                     ordered_by="none")
    return lines + service("extra", "extra", handler="extra") * file["extra"]


def files(generator):
    variants = {"ordered queue": 3, "loose queue": 3, "ordered name": 2, "loose name": 2, "key": 2, "prefetch": 2,
                "extra": 2}
    history = [dict.fromkeys(variants, 0)]
    while True:
        yield history[-1]
        if len(history) > 1 and generator.random() < 0.35:
            history.append(generator.choice([history[-2], history[-2], *history[-4:]]))
        else:
            history.append({name: generator.randrange(count) if generator.random() < 0.25 * count else history[-1][name]
                            for name, count in variants.items()})


@contextlib.contextmanager
def load(db, sent, keys=("placed",), two_relays=False):
    """Send numbered messages through the outbox and, as another application, directly.  Counts them in `sent`."""
    stopping, errors = threading.Event(), []

    def through_outbox():
        connection = db.connect(True)
        while not stopping.wait(0.02):
            n = sent["outbox"]
            fetch(connection, "SELECT acemq.outbox_add('orders', %s, %s, ordering_key => 'k')",
                  (keys[n % len(keys)], json.dumps({"sender": "outbox", "n": n}),))
            sent["outbox"] += 1

    def directly():
        with db.vhost.channel() as channel:
            channel.confirm_delivery()
            while not stopping.wait(0.01):
                n = sent["direct"]
                properties = pika.BasicProperties("application/json", message_id=f"d{n}", timestamp=int(time.time()),
                                                  delivery_mode=2)
                body = json.dumps({"sender": "direct", "n": n})
                try:
                    channel.basic_publish("orders", keys[n % len(keys)], body, properties)
                except pika.exceptions.NackError:
                    # From a queue that is starting: see the manual.  The message must be handled all the same.
                    if not two_relays:
                        raise
                sent["direct"] += 1

    def run(sender):
        try:
            sender()
        except (psycopg2.Error, pika.exceptions.AMQPError) as error:
            errors.append(error)

    threads = [threading.Thread(target=run, args=[sender]) for sender in (through_outbox, directly)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stopping.set()
        for thread in threads:
            thread.join()
    assert errors == []


@pytest.fixture
def fresh(db, cluster, install):
    """Another database of the same install, without a broker."""
    with managed.plain_database(db.cluster, "fresh") if install == "plain" else cluster.database("fresh") as database:
        yield database


@pytest.fixture
def second_relay(db, install):
    """On the plain install, a second process that sends and consumes."""
    with (managed.Relay(db, db.vhost, "--poll-interval=20ms", "--lease=1s", PGUSER="postgres") if install == "plain"
          else contextlib.nullcontext()):
        yield


@pytest.mark.long_only
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.sampled
def test_random_files_under_load(db, fresh, second_relay, seed, long_run):
    generator = random.Random(seed)
    first, *later = itertools.islice(files(generator), 31 if long_run else 10)
    db.sql(HANDLERS)
    deploy(db, *calls_of(first))
    call(db, "topology_wait", "60 s")
    sent = {"outbox": 0, "direct": 0}
    restarts = [None, lambda: db.cluster.restart("immediate"), db.vhost.broker.restart]
    for start, restart in zip(range(0, len(later), 10), restarts):
        if restart:
            restart()
        with load(db, sent, two_relays=db.is_plain):
            for file in later[start:start + 10]:
                # From before the broker has the last file until after its moves are over.
                time.sleep(generator.choice([0, 0.02, 0.3, 1, 3]))
                deploy(db, *calls_of(file))
                if generator.random() < 0.3:
                    assert deploy(db, *calls_of(file)) == []
                if generator.random() < 0.2:
                    db.restart_worker(60)

    def numbers(service, sender):
        return [n for (n,) in db.sql("SELECT number FROM effects WHERE (service, sender) = (%s, %s) ORDER BY n",
                                     (service, sender))]

    def missing():
        return {(service, sender): lacking for service in ("ordered", "loose") for sender in sent
                if (lacking := sorted(set(range(sent[sender])) - set(numbers(service, sender))))}

    def state():
        return db.sql("SELECT name, queue, moving_from, state, problem, in_flight FROM acemq.consumers")

    await_until(lambda: not missing() and all(row[2] is None and row[5] == 0 for row in state()), 120,
                lambda: f"all are handled and no consumer moves: {state()}, missing {str(missing())[:1000]}", 0.5)
    for sender, count in sent.items():
        assert numbers("ordered", sender) == sorted(numbers("loose", sender)) == list(range(count))
        assert len(numbers("extra", sender)) == len(set(numbers("extra", sender)))

    fresh.sql(HANDLERS)
    deploy(fresh, *calls_of(later[-1]))
    assert call(db, "definitions") == call(fresh, "definitions")

    # The broker has those bindings and no others.
    call(db, "topology_wait", "60 s")
    assert broker_bindings(db) == declared_bindings(fresh)
    await_clean_doctor(db)


def declared_bindings(*databases):
    return sorted(row for db in databases for row in db.sql(
        "SELECT definition ->> 'queue', definition ->> 'routing_key' FROM acemq.topology WHERE kind = 'binding'"))


@pytest.mark.long_only
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.sampled
def test_random_histories(db, fresh, relay_settings, seed, long_run):
    with second_database(db, relay_settings) as second:
        history = History(db, second, random.Random(seed))
        sent = {"outbox": 0, "direct": 0}
        for steps in history.rounds(6 if long_run else 1):
            with load(db, sent, keys=("placed", "paid")):
                for step in steps:
                    time.sleep(history.generator.choice([0, 0.05, 0.3]))
                    history.take(step)
            history.check_round(sent)

        history.deploy_to(fresh)
        assert call(db, "definitions") == call(fresh, "definitions")
        assert broker_bindings(db) == declared_bindings(db, second)
        for database in db, second:
            await_clean_doctor(database)


@pytest.mark.long_only
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.sampled
def test_random_leftovers(db, seed, long_run):
    history = Leftovers(db, random.Random(seed))
    for step in history.steps(60 if long_run else 16):
        step()
    history.check()
