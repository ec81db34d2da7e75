-- What the plain install has in place of the worker's shared memory.

CREATE TABLE acemq.relays (
    name          text COLLATE "C" PRIMARY KEY,
    seen_at       timestamptz NOT NULL DEFAULT clock_timestamp(),
    since         timestamptz NOT NULL DEFAULT clock_timestamp(),
    last_error_at timestamptz,
    status        jsonb NOT NULL,
    counters      jsonb NOT NULL,
    transactions  jsonb
);
COMMENT ON TABLE acemq.relays IS 'the last heartbeat of each acemq-relay process of the past day';
COMMENT ON COLUMN acemq.relays.transactions IS
    'the open transactions of the database, and when a relay first saw each';

CREATE TABLE acemq.relay_totals (name text COLLATE "C" PRIMARY KEY, value bigint NOT NULL);
COMMENT ON TABLE acemq.relay_totals IS
    'the counters of the processes that are no longer in acemq.relays';

CREATE TABLE acemq.outbox_head (
    scheduled boolean PRIMARY KEY,
    id        bigint NOT NULL,
    since     timestamptz NOT NULL DEFAULT clock_timestamp()
);
COMMENT ON TABLE acemq.outbox_head IS 'the oldest due message, and when a relay first saw it there';
COMMENT ON COLUMN acemq.outbox_head.scheduled IS
    'only the key of the one row; it stays because data-only dumps name it';
