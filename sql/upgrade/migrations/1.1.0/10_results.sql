-- A table of its own, because the AceMQ libraries share acemq.idempotency.  A foreign key would
-- break a TRUNCATE of that table, and a trigger would slow down the consumers.
CREATE TABLE acemq.idempotency_result (
    message_id   text COLLATE "C" NOT NULL,
    recorded_at  timestamptz NOT NULL,
    request_hash bytea NOT NULL,
    owner        text COLLATE "C",
    result       text,
    CONSTRAINT idempotency_result_pkey PRIMARY KEY (message_id, recorded_at)
);

COMMENT ON TABLE acemq.idempotency_result IS
    'the request and the result of each key that idempotency_begin() has claimed';
COMMENT ON COLUMN acemq.idempotency_result.message_id IS 'the key';
COMMENT ON COLUMN acemq.idempotency_result.recorded_at IS
    'the row counts only while its key has this time in acemq.idempotency';
COMMENT ON COLUMN acemq.idempotency_result.request_hash IS 'SHA-256 of the request in UTF-8';
COMMENT ON COLUMN acemq.idempotency_result.owner IS
    'who has begun the request, and alone may store its result; null once it has finished';
COMMENT ON COLUMN acemq.idempotency_result.result IS 'as it was passed to idempotency_finish()';
