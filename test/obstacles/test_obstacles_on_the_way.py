"""Obstacles in the broker and in the outbox are reported in time, hold up nothing else, and lose nothing."""

import pytest

from flows import try_obstacle
from obstacles import cases


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("obstacle", cases("outbox"))
def test_outbox(db, obstacle, long_run):
    try_obstacle(db, obstacle, long_run)


@pytest.mark.long_only
@pytest.mark.parametrize("obstacle", cases("broker"))
@pytest.mark.timeout(1800)
def test_broker(db, obstacle, long_run):
    try_obstacle(db, obstacle, long_run)
