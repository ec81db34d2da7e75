-- From the tables of 0.1.0 to those of 0.2.0.  The function files replace the triggers' functions.

ALTER TABLE acemq.outbox ADD COLUMN properties bytea, ADD COLUMN mandatory boolean;
CREATE TABLE acemq.declaration (
    kind       text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    definition jsonb NOT NULL,
    revision   uuid NOT NULL DEFAULT gen_random_uuid(),
    CONSTRAINT declaration_pkey PRIMARY KEY (kind, name)
);
SELECT pg_catalog.pg_extension_config_dump('acemq.declaration', '');
CREATE TABLE acemq.declaration_result (
    revision uuid NOT NULL,
    error    text,
    CONSTRAINT declaration_result_pkey PRIMARY KEY (revision)
);
CREATE OR REPLACE FUNCTION acemq._declaration_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER declaration_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.declaration
FOR EACH ROW EXECUTE FUNCTION acemq._declaration_changed();
ALTER TABLE acemq.declaration ENABLE ALWAYS TRIGGER declaration_changed;
CREATE TYPE acemq.message AS (
    id             text,
    type           text,
    version        integer,
    correlation_id text,
    causation_id   text,
    attempt        integer,
    first_seen     timestamptz,
    origin         text,
    exchange       text,
    routing_key    text,
    queue          text,
    redelivered    boolean,
    content_type   text,
    reply_to       text,
    error          text,
    stream_offset  bigint,
    headers        jsonb,
    properties     jsonb,
    body           bytea,
    payload        jsonb
);
CREATE TYPE acemq.ack AS (kind text, reason text);
CREATE TABLE acemq.consumer (
    name              text COLLATE "C" NOT NULL,
    id                uuid NOT NULL,
    queue             text COLLATE "C" NOT NULL,
    handler           text COLLATE "C" NOT NULL,
    takes_message     boolean NOT NULL,
    run_as            name NOT NULL,
    paused            boolean NOT NULL,
    concurrency       integer NOT NULL,
    prefetch          integer NOT NULL,
    max_attempts      integer NOT NULL,
    retry_delay       interval NOT NULL,
    retry_backoff     float8 NOT NULL,
    retry_delay_max   interval NOT NULL,
    give_up_after     interval,
    timeout           interval NOT NULL,
    idempotency_key   text NOT NULL,
    idempotency_scope text NOT NULL,
    ordered_by        text,
    log               boolean NOT NULL,
    mode              text NOT NULL,
    pipeline          text,
    slip_form         text,
    stream_offset     text,
    on_error          text,
    CONSTRAINT consumer_pkey PRIMARY KEY (name)
);
SELECT pg_catalog.pg_extension_config_dump('acemq.consumer', '');
CREATE OR REPLACE FUNCTION acemq._consumer_guard() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.consumer
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.consumer IS 'lets only superusers write the table directly';
CREATE TABLE acemq.consumer_position (
    consumer    uuid NOT NULL,
    epoch       bigint NOT NULL DEFAULT pg_catalog.txid_current(),
    handled     bigint,
    fingerprint bigint,
    start       text NOT NULL,
    error       text,
    CONSTRAINT consumer_position_pkey PRIMARY KEY (consumer)
);
SELECT pg_catalog.pg_extension_config_dump('acemq.consumer_position', '');
CREATE OR REPLACE FUNCTION acemq._stream_reader_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER stream_reader BEFORE INSERT OR UPDATE OF paused OR DELETE ON acemq.consumer
    FOR EACH ROW EXECUTE FUNCTION acemq._stream_reader_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER stream_reader;
CREATE OR REPLACE FUNCTION acemq._consumers_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER wake_receiver BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.consumer
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER wake_receiver;
CREATE TRIGGER wake_receiver BEFORE INSERT OR DELETE OR TRUNCATE ON acemq.consumer_position
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.consumer_position ENABLE ALWAYS TRIGGER wake_receiver;
CREATE TABLE acemq.saga (
    name    text COLLATE "C" NOT NULL,
    version integer NOT NULL,
    steps   jsonb NOT NULL,
    CONSTRAINT saga_pkey PRIMARY KEY (name, version)
);
SELECT pg_catalog.pg_extension_config_dump('acemq.saga', '');
CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.saga FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.saga ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.saga IS 'a definition names functions that another role runs';
CREATE TABLE acemq.saga_run (
    id                  uuid NOT NULL,
    started_at          timestamptz NOT NULL,
    finished_at         timestamptz,
    version             integer NOT NULL,
    step_index          integer,
    attempt             integer NOT NULL DEFAULT 1,
    request             integer NOT NULL DEFAULT 1,
    in_doubt            boolean NOT NULL DEFAULT false,
    name                text COLLATE "C" NOT NULL,
    key                 text COLLATE "C",
    state               text COLLATE "C" NOT NULL,
    data                jsonb NOT NULL,
    completed           text[] NOT NULL DEFAULT '{}',
    failed_at           text,
    failure             text,
    to_compensate       integer[],
    unresolved          text[] NOT NULL DEFAULT '{}',
    compensation_errors jsonb,
    CONSTRAINT saga_run_pkey PRIMARY KEY (id)
) WITH (fillfactor = 80);
CREATE UNIQUE INDEX saga_run_key ON acemq.saga_run (name, key) WHERE key IS NOT NULL;
CREATE INDEX saga_run_open ON acemq.saga_run (state, name) WHERE state IN ('running', 'compensating', 'unresolved');
SELECT pg_catalog.pg_extension_config_dump('acemq.saga_run', '');
CREATE OR REPLACE FUNCTION acemq._saga_keep_consumer() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER keep_for_saga AFTER UPDATE OR DELETE ON acemq.consumer
FOR EACH ROW WHEN (OLD.mode = 'saga') EXECUTE FUNCTION acemq._saga_keep_consumer();
CREATE OR REPLACE FUNCTION acemq._saga_adopt() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER adopt_sagas AFTER DELETE ON acemq.identity FOR EACH STATEMENT EXECUTE FUNCTION acemq._saga_adopt();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER adopt_sagas;
CREATE OR REPLACE FUNCTION acemq.outbox_trigger() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE OR REPLACE FUNCTION acemq._outbox_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER outbox_changed BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.outbox
    EXECUTE FUNCTION acemq._outbox_changed();
ALTER TABLE acemq.outbox ENABLE ALWAYS TRIGGER outbox_changed;
CREATE OR REPLACE FUNCTION acemq._identity_truncate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER identity_before_truncate BEFORE TRUNCATE ON acemq.identity EXECUTE FUNCTION acemq._identity_truncate();
CREATE TRIGGER identity_after_truncate AFTER TRUNCATE ON acemq.identity EXECUTE FUNCTION acemq._identity_truncate();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_before_truncate, ENABLE ALWAYS TRIGGER identity_after_truncate;
CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER schema_registry_seq_truncate AFTER TRUNCATE ON acemq.schema_registry_seq
    EXECUTE FUNCTION acemq._schema_registry_seq_truncate();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_truncate;
