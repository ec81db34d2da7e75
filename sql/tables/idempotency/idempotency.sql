-- The idempotency store.  The AceMQ libraries share its first table, so that cannot gain a column.

CREATE TABLE acemq.idempotency (
    message_id  varchar(255) COLLATE "C" NOT NULL,
    state       varchar(16) COLLATE "C" NOT NULL,
    claimed_by  varchar(64) COLLATE "C",
    recorded_at timestamptz NOT NULL,
    expires_at  timestamptz NOT NULL,
    CONSTRAINT idempotency_pkey PRIMARY KEY (message_id)
);

-- For idempotency_purge(), and for the purge of expired keys by the worker and by acemq-relay.
CREATE INDEX idempotency_expiry ON acemq.idempotency (expires_at);

COMMENT ON TABLE acemq.idempotency IS
    'keys that somebody works on (CLAIMED) and keys whose work is done (CONFIRMED)';
COMMENT ON COLUMN acemq.idempotency.message_id IS 'the key; compared by bytes';
COMMENT ON COLUMN acemq.idempotency.state IS 'CLAIMED or CONFIRMED';
COMMENT ON COLUMN acemq.idempotency.claimed_by IS
    'the owner of the claim. Once confirmed it is null, or for a consumer''s key "type:" and the '
    'type of its message';
COMMENT ON COLUMN acemq.idempotency.recorded_at IS 'when it was claimed, or confirmed';
COMMENT ON COLUMN acemq.idempotency.expires_at IS
    'the end of the lease while CLAIMED, of the retention once CONFIRMED';

CREATE TYPE acemq.claim AS ENUM ('claimed', 'duplicate', 'in_progress');
COMMENT ON TYPE acemq.claim IS
    'what idempotency_claim() answers: do the work, it is done, somebody is at it';

-- A foreign key would break a TRUNCATE of acemq.idempotency, and a trigger would slow down the
-- consumers.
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
