CREATE TABLE acemq.outbox_head (
    scheduled boolean PRIMARY KEY,
    id        bigint NOT NULL,
    since     timestamptz NOT NULL DEFAULT clock_timestamp()
);
COMMENT ON TABLE acemq.outbox_head IS 'the first due message without and with a due time, and when a relay first saw it there';
