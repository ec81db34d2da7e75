"""One slip in the guide's finished shop is harmless, or is named by an error, a warning or the doctor.

ACEMQ_SLIP_SEED chooses other misspellings, and another sample for the gate.  `pytest -s` shows what named each slip.
"""

import os
import random
import re
import time

import pytest

from checks import await_until
from cluster import Cluster
from doctor import findings
from shop import Part, Shop, plan_of
from slips import Slip, slips_of
from wall_clock import WallClock

SEED = int(os.environ.get("ACEMQ_SLIP_SEED", "1"))
SAMPLE = 1  # for each install

# A healthy shop has these findings while it starts, so they must last longer before they count.
STARTING = re.compile(r"^(relay|worker|broker|scheduler|ladder)\b|no process serves|not connected|is (waiting|stopped)")
LASTS_S, LASTS_WHILE_STARTING_S = 1.5, 6

# These checks wait for five minutes, which the test skips once the others have had their ten seconds.
PATIENT = ("unread queues", "queue backlog")
QUIET_S = 12


def cases():
    for install in ("extension", "plain"):
        slips = list(slips_of(plan_of(install), SEED))
        assert len(slips) > 100
        sample = random.Random(SEED).sample(slips, SAMPLE)
        yield pytest.param(install, None, id=f"{install}-none")
        for slip in slips:
            yield pytest.param(install, slip, id=f"{install}-{slip.name}",
                               marks=[] if slip in sample else [pytest.mark.long_only])


@pytest.fixture(scope="module")
def server():
    """The plain SQL install does not mind the library."""
    cluster = Cluster({"fsync": "off"})
    cluster.clock, cluster.ahead = WallClock(), 0
    cluster.server_environment = {"LD_PRELOAD": cluster.clock.library, "ACEMQ_TEST_CLOCK": cluster.clock.path}
    with cluster:
        yield cluster


def build(shop, plan, slip):
    """Half of the slips in definitions come with a later deploy, when the right ones are in force."""
    wrong = plan[slip.index]._replace(text=slip.text)
    is_later = wrong.kind == "definitions" and random.Random(f"{SEED} {slip.name}").random() < 0.5
    parts = [*plan, wrong] if is_later else [*plan[:slip.index], wrong, *plan[slip.index + 1:]]
    for number, part in enumerate(parts):
        if number == len(plan):
            shop.run(Part("code", "SELECT acemq.topology_wait('60 s')"))
            assert not shop.complaints()
        shop.run(part)
        if shop.complaints():
            return
    shop.do_business()


def after_five_minutes(shop):
    """A backlog has to be counted before and after them."""
    def named():
        shop.cluster.ahead += 310
        shop.cluster.clock.set(shop.cluster.ahead)
        time.sleep(1)
        return [f"{check}: {detail}" for check, detail in findings(shop).items() if check in PATIENT]

    return await_until(named, 30, lambda: f"a finding explains {shop.results()}, not {shop.right_results()}")[0]


def verdict(shop):
    """Either "harmless" or the text that names the slip."""
    first_seen = {}
    before, changed_at = None, time.monotonic()
    while not shop.complaints():
        results, found = shop.results(), [f"{check}: {detail}" for check, detail in findings(shop).items()]
        now = time.monotonic()
        if results == shop.right_results():
            return "harmless"
        # Numbers in a finding may change while it lasts.
        keys = {re.sub(r"\d+", "", finding): finding for finding in found}
        first_seen = {key: first_seen.get(key, now) for key in keys}
        for key, since in first_seen.items():
            if now - since > (LASTS_WHILE_STARTING_S if STARTING.search(key) else LASTS_S):
                return keys[key]
        if found or results != before:
            before, changed_at = results, now
        elif now - changed_at > QUIET_S:
            return after_five_minutes(shop)
        time.sleep(0.25)
    return shop.complaints()[0]


@pytest.mark.long_only
@pytest.mark.parametrize("install, slip", list(cases()))
@pytest.mark.sampled
def test_a_slip_is_harmless_or_named(server, broker, install, slip):
    plan = plan_of(install)
    with Shop(server, broker, install) as shop:
        build(shop, plan, slip or Slip("none", 0, plan[0].text))
        if slip is None:
            await_until(lambda: shop.results() == shop.right_results(), 60, shop.results, 0.2)
            assert not shop.complaints()
        else:
            print(f"\n{install} {slip.name} => {verdict(shop)}")
