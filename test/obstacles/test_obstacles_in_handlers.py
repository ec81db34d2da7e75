"""Locks and faults that keep handlers from working are reported in time, hold up nothing else, and lose nothing."""

import pytest

from flows import try_obstacle
from obstacles import cases


@pytest.mark.long_only
@pytest.mark.both_installs
@pytest.mark.parametrize("obstacle", cases("locks"))
@pytest.mark.usefixtures("two_phase")
def test_locks(db, obstacle, long_run):
    try_obstacle(db, obstacle, long_run)


@pytest.mark.long_only
@pytest.mark.parametrize("obstacle", cases("faults"))
def test_faults(db, obstacle, long_run):
    try_obstacle(db, obstacle, long_run)
