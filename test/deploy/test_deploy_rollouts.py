"""Instances of three releases start in any order under traffic.  Each release adds a subscriber."""

import concurrent.futures
import contextlib
import random
import threading

import pytest

from checks import await_until
from cluster import fetch
from consuming import WAIT, call, role
from deploying import STRICT, application, versioned

pytestmark = pytest.mark.both_installs

RELEASES = [1, 2, 3]


def start(db, release, user):
    calls = [line for n in RELEASES[:release] for line in application(f"subscriber{n}")]
    with contextlib.closing(db.connect(True, user=user)) as session:
        fetch(session, STRICT + versioned(release, *calls))


def waves(generator):
    """Groups of instances that start together.  Newer releases tend to come later, and an old one is last."""
    instances = sorted(RELEASES * 4, key=lambda release: release + generator.uniform(0, 3))
    while instances:
        size = generator.randint(1, 4)
        yield instances[:size]
        del instances[:size]
    yield [generator.choice(RELEASES[:-1])]


def add_messages(db, added, stopping):
    session = db.connect(True)
    while not stopping.wait(0.005):
        added.append(str(len(added)))
        fetch(session, "SELECT acemq.outbox_add('orders', 'placed', '1', message_id => %s)", (added[-1],))


@pytest.mark.long_only
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long_only) for seed in range(1, 10))])
@pytest.mark.sampled
def test_each_subscriber_gets_every_message_since_its_binding(db, seed):
    generator, stopping = random.Random(seed), threading.Event()
    added, first_due = [], {}
    with role(db, "topology") as one, role(db, "topology") as other, concurrent.futures.ThreadPoolExecutor(5) as pool:
        start(db, 1, one)
        first_due[1] = 0
        traffic = pool.submit(add_messages, db, added, stopping)
        try:
            for wave in waves(generator):
                for instance in [pool.submit(start, db, release, generator.choice([one, other])) for release in wave]:
                    instance.result()
                call(db, "topology_wait", "1 min")
                count = len(added)
                for subscriber in RELEASES[:max(wave)]:
                    first_due.setdefault(subscriber, count)
                await_until(lambda: len(added) > count + 10 or traffic.done(), WAIT)
        finally:
            stopping.set()
        traffic.result()
    call(db, "outbox_sweep", "1 min")
    for subscriber in RELEASES:
        queue = f"subscriber{subscriber}"
        received = {message.properties.message_id for message in db.vhost.drain(queue, db.vhost.count(queue), WAIT)}
        assert set(added[first_due[subscriber]:]) - received == set(), queue
