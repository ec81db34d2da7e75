"""An old snapshot keeps every version of a reader's position, and no message reads them all."""

import pytest

from cluster import fetch
from consuming import await_consumer, await_effects, call, handler
from streaming import append, declare

READERS = 3
# The statistics of a session are flushed about once a second, so the next call mostly sees this one's pages too.
COUNT_PAGES = """INSERT INTO public.pages
                 VALUES (pg_backend_pid(), pg_stat_get_xact_blocks_fetched('acemq.consumer_position'::regclass));"""


@pytest.mark.parametrize("processes", [1, pytest.param(READERS, marks=pytest.mark.long_only)])
def test_readers_that_share_processes_find_their_positions_directly(db, processes):
    db.configure(max_handlers=processes)
    declare(db)
    db.sql("CREATE TABLE pages (pid integer, pages bigint, n serial)")
    function = handler(db, COUNT_PAGES)
    for reader in range(READERS):
        call(db, "consumer_create", f"r{reader}", "q", function, stream_offset="first")
        await_consumer(db, f"r{reader}", state="consuming")
    fetch(db.connect(), "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT")
    db.sql("UPDATE acemq.consumer_position SET handled = handled;" * 1000)
    for number in range(1, 21):
        append(db, [number])
        await_effects(db, number * READERS)
    assert db.value("""SELECT percentile_disc(0.7) WITHIN GROUP (ORDER BY added)
                       FROM (SELECT pages - lag(pages) OVER (PARTITION BY pid ORDER BY n) FROM pages) calls (added)
                       WHERE added > 0""") < 15
