"""Seeded histories of releases and rollbacks, under traffic and kills.  ACEMQ_SEEDS chooses their seeds.

Every file is that of a release, with the lines for a rollback if its error has any.  No message is lost, handled twice,
out of order or by a release that cannot read it, and none waits after the last roll-forward.
"""

import os
import random

import pytest

from schema_releases import Releases, history_of

pytestmark = pytest.mark.both_installs

FIRST_SEED, *SEEDS = [int(seed) for seed in os.environ.get("ACEMQ_SEEDS", "1 2 3 4 5 6").split()]


@pytest.mark.parametrize("seed", [FIRST_SEED, *(pytest.param(seed, marks=pytest.mark.long_only) for seed in SEEDS)])
def test_no_history_loses_or_misreads_a_message(db, shop, seed, by_size):
    def change(side, release):
        """One side changes while messages are on their way."""
        releases.send(10)
        side(release)
        if choose.random() < by_size(gate=0.1, release=0.15, long=0.15):
            releases.send(10)
            choose.choice([db, shop]).restart_worker(60)
        releases.check_probe()

    choose = random.Random(seed)
    history = history_of(choose.sample(["breaking", "compatible", "new key", "bare key"], 4)
                         + choose.sample(["breaking", "compatible", "new key", "bare key", "drop"],
                                         by_size(gate=1, release=4, long=5)) + ["all"])
    last = len(history) - 1
    begin = 0 if seed % 3 == 0 else choose.randrange(2, last)
    releases = Releases(shop, db, history, begin, concurrency=2, ordered_by="payload:order" if seed % 2 else "none")
    sides = [releases.release_receiver, releases.release_sender]

    # A release first goes out after the one before it.  Only a receiver can begin with a new event.
    for release in range(begin + 1, last + 1):
        for side in sides if history[release][-1].version == 1 else choose.sample(sides, 2):
            change(side, release)
    change(releases.release_receiver, 0)
    for _ in range(by_size(gate=5, release=30, long=200)):
        change(choose.choice(sides), choose.randrange(len(history)))

    releases.release_receiver(last)
    releases.check_all_are_booked()
