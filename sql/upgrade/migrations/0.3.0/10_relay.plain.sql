-- What the plain SQL install has in place of the server's settings, shared memory and relay.

-- Only a superuser may store a custom setting with ALTER DATABASE.
CREATE TABLE acemq.settings (
    max_attempts          integer NOT NULL DEFAULT 10 CHECK (max_attempts BETWEEN 1 AND 1000000),
    retry_delay           interval NOT NULL DEFAULT '1 s' CHECK (retry_delay BETWEEN '1 ms' AND '1 day'),
    retry_delay_max       interval NOT NULL DEFAULT '5 min' CHECK (retry_delay_max BETWEEN '1 ms' AND '1 day'),
    outbox_retention      interval NOT NULL DEFAULT '0' CHECK (outbox_retention BETWEEN '0' AND '3660 days'),
    idempotency_lease     interval NOT NULL DEFAULT '5 min' CHECK (idempotency_lease BETWEEN '1 ms' AND '24 days'),
    idempotency_retention interval NOT NULL DEFAULT '24 h' CHECK (idempotency_retention BETWEEN '1 s' AND '3660 days'),
    max_body_size         integer NOT NULL DEFAULT 15 * 1024 * 1024 CHECK (max_body_size BETWEEN 1024 AND 128 * 1024 * 1024),
    max_headers_size      integer NOT NULL DEFAULT 64 * 1024 CHECK (max_headers_size BETWEEN 1024 AND 112 * 1024),
    claim_check_threshold integer NOT NULL DEFAULT -1 CHECK (claim_check_threshold >= -1),
    origin                text NOT NULL DEFAULT 'acemq@' || current_database() CHECK (octet_length(origin) BETWEEN 1 AND 255),
    lock_seed             bigint NOT NULL DEFAULT hashtextextended(gen_random_uuid()::text, 0),
    only_row              boolean PRIMARY KEY DEFAULT true CHECK (only_row)
);
COMMENT ON TABLE acemq.settings IS 'one row: each column is the extension''s setting of that name, with sizes in bytes';
COMMENT ON COLUMN acemq.settings.lock_seed IS 'keeps other roles from computing the advisory lock of an idempotency key';
INSERT INTO acemq.settings DEFAULT VALUES;

CREATE FUNCTION acemq._settings_keep_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER replace_row BEFORE INSERT ON acemq.settings FOR EACH ROW EXECUTE FUNCTION acemq._settings_keep_row();
CREATE TRIGGER reset_row AFTER TRUNCATE ON acemq.settings EXECUTE FUNCTION acemq._settings_keep_row();

-- A claim has no memory of the last one, so it needs these two.  The third serves only the built-in relay.
CREATE INDEX outbox_unscheduled ON acemq.outbox (id)
    WHERE (not_before IS NULL OR not_before <= created_at) AND retired_at IS NULL AND published_at IS NULL;
CREATE INDEX outbox_backing_off ON acemq.outbox (next_attempt_at) WHERE next_attempt_at IS NOT NULL;
DROP INDEX acemq.outbox_lane;

CREATE TABLE acemq.relays (
    name          text COLLATE "C" PRIMARY KEY,
    seen_at       timestamptz NOT NULL DEFAULT clock_timestamp(),
    since         timestamptz NOT NULL DEFAULT clock_timestamp(),
    last_error_at timestamptz,
    status        jsonb NOT NULL,
    counters      jsonb NOT NULL
);
COMMENT ON TABLE acemq.relays IS 'the last heartbeat of each acemq-relay process of the past day';

CREATE TABLE acemq.relay_totals (name text COLLATE "C" PRIMARY KEY, value bigint NOT NULL);
COMMENT ON TABLE acemq.relay_totals IS 'the counters of the processes that are no longer in acemq.relays';
