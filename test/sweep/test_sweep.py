"""A fault at every step of sending and consuming (G4, G5, G11, G12, G13, G17).  test/RELIABILITY.md has the method."""

import contextlib
import math
import random
import time

import pytest

import history
from broken_front import ignore_lanes
from sweep_runs import SCENARIOS
from sweep_search import Sweep, large_cluster

RELEASE_SECONDS = 10 * 60  # of all cases together
PAIRS = 100  # of each scenario on each install

# Each schedule that has ever failed.  Add one with its fix, and see that it fails without.
# Only the extension gives a scheduled message a new id.  It has no case of the last three, because its worker has no
# lease and no connection to the database.
ONCE_FAILED = [
    ("the last suspect is slow", "extension", "send", "close@publish.u2#1+lag@probe.u4#1"),
    ("the last suspect is slow", "plain", "send", "close@publish.u2#1+lag@probe.u3#1"),
    ("the broker queues a message and aborts", "extension", "send", "abort@confirm.a1#1"),
    ("the broker queues a message and aborts", "plain", "send", "abort@confirm.a1#1"),
    ("due messages wait in a full window", "extension", "send-narrow", "stall@confirm.u2#1+abort@confirm.u3#1"),
    ("a slow report has locked its rows", "plain", "send-narrow", "cut@probe.a1#1+stall@report.commit#1"),
    ("a lease ends in the middle of a round", "plain", "send", "freeze@clock#4 freeze@clock#7"),
    # Its cancel is a stated limit, but all other guarantees must hold.
    ("a report arrives after its repeat", "plain", "send", "nack@confirm.a1#1+late@report#1+arrive@confirm.a2#1"),
]


def check(sweep, results):
    failures = [sweep.describe(result) for result in results if result.violations]
    if failures:
        first = next(result for result in results if result.violations)
        print(" ".join(first.trace), first.log, sep="\n")
        pytest.fail("\n".join(failures), pytrace=False)


@pytest.mark.parametrize("install, scenario, schedules",
                         [pytest.param(*case, id=f"{case[0]}-{name}") for name, *case in ONCE_FAILED])
def test_a_schedule_that_has_failed(install, install_cluster, broker, scenario, schedules):
    """On a busy machine a run may take another way and miss a step.  Only then is it played again."""
    broker.ensure_running()
    schedules = schedules.split()
    with Sweep(install_cluster, broker, install, scenario, sites=len(schedules)) as sweep:
        for _ in range(10):
            results = list(sweep.play(schedules))
            check(sweep, results)
            schedules = [result.schedule for result in results if not result.is_reached]
            if not schedules:
                return
    pytest.fail(f"{schedules} no longer reach their steps: {[result.trace for result in results]}")


@pytest.mark.long_only
@pytest.mark.plain_only("the shortcut is part of the claims of acemq-relay")
@pytest.mark.parametrize("kind, fault, guarantee", [("failed", "misroute", "G6"), ("leased", "kill", "G5")])
def test_the_sweep_notices_a_shortcut_that_ignores_lanes(install, install_cluster, broker, kind, fault, guarantee):
    broker.ensure_running()
    schedules = [f"{fault}@publish.{id}#1" for id in ("a1", "a3", "a5", "b1")] * 5
    with Sweep(install_cluster, broker, install, "send-backlog", sites=1) as sweep:
        ignore_lanes(sweep.sites[0].db, kind)
        assert any(guarantee in found for result in sweep.play(schedules) for found in result.violations)


def play_until(sweep, schedules, deadline):
    results = []
    with contextlib.closing(sweep.play(schedules)) as playing:
        for result in playing:
            results.append(result)
            if time.monotonic() > deadline:
                break
    return results


@pytest.mark.long_only
@pytest.mark.timeout(7200)
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_every_step(install, broker, scenario, long_run):
    """The release check plays as many as fit into its time, in an order that changes with each release."""
    seconds = math.inf if long_run else RELEASE_SECONDS / 2 / len(SCENARIOS)
    began, chance = time.monotonic(), random.Random(history.PREVIOUS)
    broker.ensure_running()
    with large_cluster(install) as cluster, Sweep(cluster, broker, install, scenario) as sweep:
        faultless = sweep.play_without_faults()
        check(sweep, [faultless])
        assert sweep.missing_steps(faultless) == set(), "the proxies no longer recognise these"

        singles = sweep.extensions(faultless)
        results = play_until(sweep, chance.sample(singles, len(singles)), began + 0.7 * seconds)
        pairs = [pair for result in results if result.is_reached and not result.violations
                 for pair in sweep.extensions(result)]
        # The release check gives the time that the single faults have left to more pairs.
        count = min(len(pairs), PAIRS if long_run else 10 * PAIRS)
        results += play_until(sweep, chance.sample(pairs, count), began + seconds)
        check(sweep, results)
    missed = sum(not result.is_reached for result in results)
    excused = sum(bool(result.excused) for result in results)
    print(f"{len(results)} schedules: {missed} did not reach their steps, and {excused} met a stated limit")
    assert missed < len(results) / 2
