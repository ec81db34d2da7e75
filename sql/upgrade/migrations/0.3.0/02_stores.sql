-- The idempotency store, the schema registry and the claim-check store.

CREATE TABLE acemq.idempotency (
    message_id  varchar(255) COLLATE "C" NOT NULL,
    state       varchar(16) COLLATE "C" NOT NULL,
    claimed_by  varchar(64) COLLATE "C",
    recorded_at timestamptz NOT NULL,
    expires_at  timestamptz NOT NULL,
    CONSTRAINT idempotency_pkey PRIMARY KEY (message_id)
);

CREATE INDEX idempotency_expiry ON acemq.idempotency (expires_at);

COMMENT ON TABLE acemq.idempotency IS 'keys that somebody works on (CLAIMED) and keys whose work is done (CONFIRMED)';
COMMENT ON COLUMN acemq.idempotency.message_id IS 'the key; compared by bytes';
COMMENT ON COLUMN acemq.idempotency.state IS 'CLAIMED or CONFIRMED';
COMMENT ON COLUMN acemq.idempotency.claimed_by IS 'the owner of the claim; null once confirmed';
COMMENT ON COLUMN acemq.idempotency.recorded_at IS 'when it was claimed, or confirmed';
COMMENT ON COLUMN acemq.idempotency.expires_at IS 'the end of the lease while CLAIMED, of the retention once CONFIRMED';

CREATE TYPE acemq.claim AS ENUM ('claimed', 'duplicate', 'in_progress');
COMMENT ON TYPE acemq.claim IS 'what idempotency_claim() answers: do the work, it is done, somebody is at it';

CREATE TABLE acemq.schema_registry (
    id             integer NOT NULL,
    subject        varchar(255) COLLATE "C" NOT NULL,
    schema_version integer NOT NULL,
    format         varchar(32) COLLATE "C" NOT NULL,
    definition     text COLLATE "C" NOT NULL,
    fingerprint    varchar(64) COLLATE "C" NOT NULL,
    registered_at  timestamptz NOT NULL,
    CONSTRAINT schema_registry_pkey PRIMARY KEY (id)
);

CREATE UNIQUE INDEX schema_registry_fingerprint ON acemq.schema_registry (subject, fingerprint);
-- The version alone is not unique: a library that counts the subject's rows gives one
-- a second time after a gap, and the later id is then the newer schema.
CREATE UNIQUE INDEX schema_registry_version ON acemq.schema_registry (subject, schema_version, id);

COMMENT ON TABLE acemq.schema_registry IS 'definitions by id; a row never changes';
COMMENT ON COLUMN acemq.schema_registry.id IS 'what a message carries; never given out twice';
COMMENT ON COLUMN acemq.schema_registry.subject IS 'what the definition is of; compared by bytes';
COMMENT ON COLUMN acemq.schema_registry.schema_version IS 'counted from 1 within the subject';
COMMENT ON COLUMN acemq.schema_registry.format IS 'free text, for example avro, protobuf, json-schema; only avro is interpreted';
COMMENT ON COLUMN acemq.schema_registry.definition IS 'exactly as it was registered';
COMMENT ON COLUMN acemq.schema_registry.fingerprint IS 'SHA-256 of the definition''s bytes in UTF-8, lower-case hexadecimal';
COMMENT ON COLUMN acemq.schema_registry.registered_at IS 'when it was registered, or what schema_import() was told';

-- The last id that was given out.  Whoever registers holds the row until the end of
-- the transaction, so that ids follow the order of commits.
CREATE TABLE acemq.schema_registry_seq (
    only_row integer NOT NULL,
    last_id  integer NOT NULL,
    CONSTRAINT schema_registry_seq_pkey PRIMARY KEY (only_row),
    CONSTRAINT schema_registry_seq_one_row CHECK (only_row = 1)
);

COMMENT ON TABLE acemq.schema_registry_seq IS 'the counter of schema_registry.id: one row, never set back';
COMMENT ON COLUMN acemq.schema_registry_seq.only_row IS 'always 1';
COMMENT ON COLUMN acemq.schema_registry_seq.last_id IS 'the last id that was given out';

INSERT INTO acemq.schema_registry_seq (only_row, last_id) VALUES (1, 0);

-- A table of its own, because the AceMQ libraries share the registry's.
CREATE TABLE acemq.schema_compatibility (
    subject varchar(255) COLLATE "C" PRIMARY KEY,
    level   text NOT NULL CHECK (level IN ('none', 'backward', 'forward', 'full',
                                           'backward_transitive', 'forward_transitive', 'full_transitive'))
);

COMMENT ON TABLE acemq.schema_compatibility IS 'compatibility levels; a subject without a row has the level none';
COMMENT ON COLUMN acemq.schema_compatibility.subject IS 'a subject of the registry, which need not have a version yet';
COMMENT ON COLUMN acemq.schema_compatibility.level IS 'what schema_register() requires of a new definition';

CREATE TABLE acemq.claim_check (
    key        text COLLATE "C" NOT NULL,
    payload    bytea,
    created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    CONSTRAINT claim_check_pkey PRIMARY KEY (key)
);

CREATE INDEX claim_check_created_at ON acemq.claim_check (created_at);

COMMENT ON TABLE acemq.claim_check IS 'payloads that messages refer to; removed by claim_check_delete() and claim_check_purge() only';
COMMENT ON COLUMN acemq.claim_check.key IS 'a random UUID, which the body of the message carries';
COMMENT ON COLUMN acemq.claim_check.payload IS 'byte by byte what was put in; null: it is a file in acemq.claim_check_directory';
COMMENT ON COLUMN acemq.claim_check.created_at IS 'when it was stored; claim_check_purge() goes by it';
