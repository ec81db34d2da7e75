"""find_message() with many matches and many consumers."""

import pytest


@pytest.mark.long_only
def test_memory_does_not_grow_with_matches_times_consumers(db, long_run):
    count = 10_000 if long_run else 2_000
    db.sql("""BEGIN;
              SELECT acemq.relay_pause();
              CREATE FUNCTION handle(jsonb) RETURNS void LANGUAGE sql AS '';
              SELECT acemq.consumer_create('c' || n, 'q', 'handle', ordered_by => 'none'),
                     acemq.consumer_pause('c' || n)
              FROM generate_series(1, 256) n;
              INSERT INTO acemq.idempotency SELECT format('c%%s:m%%s', n, n), 'CONFIRMED', NULL, now(), 'infinity'
              FROM generate_series(1, 256) n;
              SELECT count(acemq.outbox_add('', 'q', '{}', message_id => 'm' || n, correlation_id => 'order'))
              FROM generate_series(1, %s) n;
              COMMIT""", (count,))
    db.close()

    def peak_kb():
        with open(f"/proc/{db.value('SELECT pg_backend_pid()')}/status") as status:
            return int(next(line for line in status if line.startswith("VmHWM")).split()[1])

    before = peak_kb()
    assert dict(db.sql("SELECT state, count(*) FROM acemq.find_message('order') GROUP BY 1")) == {
        "waiting": count, "handled": 256}
    print(f"the backend grew by {peak_kb() - before} kB")
    assert peak_kb() - before < 80_000
