"""The wait for an empty outbox lasts as long as the backlog shrinks, and no longer."""

import itertools
import types

import pytest

from checks import await_empty_outbox


def outbox_with(counts):
    return types.SimpleNamespace(value=lambda _query: next(counts), status=lambda: "held")


def test_a_shrinking_backlog_may_outlast_the_timeout():
    counts = iter([3, 2, 1, 0])
    await_empty_outbox(outbox_with(counts), 0)
    assert list(counts) == []


@pytest.mark.parametrize("counts", [[2], [3, 2]], ids=["stands still", "rises and falls"])
def test_a_backlog_without_progress_fails(counts):
    with pytest.raises(AssertionError, match="fewer than 2 rows in acemq.outbox; held"):
        await_empty_outbox(outbox_with(itertools.cycle(counts)), 0.1)
