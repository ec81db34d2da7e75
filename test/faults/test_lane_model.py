"""Random histories of many sessions keep G1, G4, G5 and G17."""

import pytest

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
