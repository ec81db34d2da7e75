"""Random histories of many sessions keep G1, G4, G5 and G17."""

import pytest

from broken_front import ignore_lanes
from lane_model import PROFILES, SESSIONS, History

IN_GATE = ("busy_lanes", "many_lanes", "outage")


@pytest.mark.timeout(3600)
def test_histories(two_phase, site, by_size, slow_steps):
    site.vhost.declare("q")
    site.start()
    connections = [site.connect(autocommit=True) for _ in range(SESSIONS)]
    for seed in range(by_size(gate=1, release=6, long=60)):
        for profile in PROFILES if slow_steps else IN_GATE:
            history = History(site, profile, seed)
            violations = list(history.violations(history.play(connections)))
            assert violations[:5] == []


@pytest.mark.long_only
@pytest.mark.plain_only("the shortcut is part of the claims of acemq-relay")
@pytest.mark.parametrize("kind, symptom", [("failed", "early"), ("leased", "passed")])
def test_the_model_notices_a_shortcut_that_ignores_lanes(two_phase, site, kind, symptom):
    site.vhost.declare("q")
    ignore_lanes(site, kind)
    site.start()
    connections = [site.connect(autocommit=True) for _ in range(SESSIONS)]
    histories = (History(site, "backlog", seed) for seed in range(10))
    assert any(symptom in found for history in histories for found in history.violations(history.play(connections)))
