"""Where no relay runs, a function that waits for it raises AQ003, at whichever of its steps the timeout ends."""

import collections

import pytest

from failures import error_of

pytestmark = pytest.mark.both_installs

# Each reading is a millisecond later than the one before, so a timeout of n ms ends at the n-th.
TICKING_CLOCK = """
CREATE SEQUENCE public.ticks;
CREATE FUNCTION public.clock_timestamp() RETURNS timestamptz
    RETURN now() + nextval('public.ticks') * interval '1 ms';
GRANT USAGE ON SEQUENCE public.ticks TO PUBLIC;
ALTER FUNCTION acemq.{function} SET search_path = public, pg_catalog
"""

ADD = "SELECT count(acemq.outbox_add('', 'q', '1')) FROM generate_series(1, 20)"


def with_a_ticking_clock(db, function):
    db.sql(ADD)
    db.sql(TICKING_CLOCK.format(function=function))
    for timeout_ms in range(1, 21):
        yield error_of(db.sql, f"SELECT acemq.{function}('{timeout_ms} ms')").pgcode
    assert db.value("SELECT is_called FROM public.ticks")


def with_a_growing_outbox(db, function):
    """C reads the real clock.  Each call has more rows to read first, which delays its steps by microseconds."""
    for _ in range(400):
        db.sql(ADD)
        yield error_of(db.sql, f"SELECT acemq.{function}('1 ms')").pgcode


@pytest.mark.long_only
@pytest.mark.parametrize("function", ["outbox_sweep", "topology_wait"])
def test_a_missing_relay_is_reported_whenever_the_timeout_ends(db, function):
    db.configure(relay="off")
    db.sql("SELECT acemq.declare_queue('q')")
    calls = with_a_ticking_clock if db.is_plain else with_a_growing_outbox
    raised = collections.Counter(calls(db, function))
    assert set(raised) == {"AQ003"}, raised
