"""Seeded histories take readers through faults.  Their tables must then have the stream's messages, once and in order.

ACEMQ_SEEDS chooses other seeds, as in ACEMQ_SEEDS="7 8 9".
"""

import os
import random

import pytest

from checks import await_until
from stream_site import StreamSite
from streaming import append_events

SEEDS = [int(seed) for seed in os.environ.get("ACEMQ_SEEDS", "1 2").split()]
READERS = "single", "batch", "route"


class History:
    def __init__(self, site: StreamSite, seed: int) -> None:
        self.site, self.generator = site, random.Random(seed)
        self.stream: list[tuple[str, int]] = []

    def send(self) -> None:
        """Some messages are of no interest to the readers, and some are sent twice."""
        events = [(self.generator.choice("aaab"), len(self.stream) + n) for n in range(self.generator.randint(20, 40))]
        events += [*self.generator.sample(events, 2), ("a", len(self.stream) + len(events))]
        append_events(self.site.db, events)
        self.stream += events

    def wanted(self) -> list[int]:
        return list(dict.fromkeys(n for kind, n in self.stream if kind == "a"))

    def work(self) -> None:
        """Return while the readers are in the middle of some new messages."""
        known = len(self.wanted())
        self.send()
        mark = self.generator.choice(self.wanted()[known:known + 10])
        for reader in READERS:
            await_until(lambda reader=reader: mark in self.site.numbers(reader), what=self.site.logs, interval=0.02)

    def kill(self) -> None:
        self.site.kill(self.generator)

    def takeover(self) -> None:
        with self.site.takeover():
            self.work()

    def restore(self) -> None:
        with self.site.restore():
            self.work()

    def failover(self) -> None:
        with self.site.failover():
            self.work()


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("seed", SEEDS)
def test_each_message_takes_effect_once_and_in_order(broker, install, seed):
    """With an even seed, the relays reach the database through a pooler."""
    with StreamSite(broker, install, is_pooled=seed % 2 == 0) as site:
        site.define("single", "single", events=["a"])
        # Without keys, only its position keeps a reader from repeating a message.
        site.define("batch", "batch", events=["a"], batch_size=10, idempotency_key="none")
        site.define_endpoint(events=["a"])

        history = History(site, seed)
        faults = [history.kill, history.kill, history.takeover, history.restore, history.failover]
        history.generator.shuffle(faults)
        for fault in faults:
            history.work()
            fault()
        history.send()

        site.await_numbers("single", history.wanted())
        site.await_numbers("route", history.wanted())
        site.await_numbers("batch", [n for kind, n in history.stream if kind == "a"])
        assert site.sql("SELECT FROM acemq.dead_letters") == []
