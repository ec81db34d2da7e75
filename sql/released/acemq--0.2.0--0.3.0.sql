-- complain if this script is sourced in psql instead of by ALTER EXTENSION
\echo Use "ALTER EXTENSION acemq UPDATE" to load this file. \quit

-- The end of this script must tell its own objects from these, whose privileges are the user's.
CREATE TABLE acemq._before_update AS
SELECT tableoid || '/' || oid AS object FROM pg_namespace WHERE nspname = 'acemq'
UNION ALL SELECT tableoid || '/' || oid FROM pg_class WHERE relnamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_type WHERE typnamespace = 'acemq'::regnamespace;
COMMENT ON SCHEMA acemq IS 'acemq: transactional messaging with RabbitMQ';
-- A consumer's copies that the broker has refused.
CREATE INDEX outbox_stuck ON acemq.outbox (created_at)
    WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
      AND retired_at IS NULL AND published_at IS NULL;
COMMENT ON TABLE acemq.outbox IS 'messages waiting for the broker, retired ones, and published ones while acemq.outbox_retention keeps them';
COMMENT ON COLUMN acemq.outbox.id IS 'order of adding; rows of a lane leave in this order';
COMMENT ON SEQUENCE acemq.outbox_id_seq IS 'of outbox.id';
COMMENT ON COLUMN acemq.outbox.created_at IS 'when the message was added; x-acemq-first-seen';
COMMENT ON COLUMN acemq.outbox.attempts IS 'failed ones since it was added or released';
COMMENT ON COLUMN acemq.outbox.version IS 'x-acemq-version: version of the payload''s schema';
COMMENT ON COLUMN acemq.outbox.persistent IS 'true: delivery mode 2; false: 1';
COMMENT ON COLUMN acemq.outbox.caller_id IS 'the message id was given by the caller, so it is unique while the row exists';
COMMENT ON COLUMN acemq.outbox.message_id IS 'property message-id and x-acemq-id';
COMMENT ON COLUMN acemq.outbox.exchange IS 'where the message goes; empty: the default exchange';
COMMENT ON COLUMN acemq.outbox.routing_key IS 'of the message; for the default exchange the name of a queue';
COMMENT ON COLUMN acemq.outbox.content_type IS 'property content-type';
COMMENT ON COLUMN acemq.outbox.body IS 'what is sent, byte by byte; a frame with a key if the claim-check store has the payload';
COMMENT ON COLUMN acemq.outbox.type IS 'x-acemq-type; null: the routing key';
COMMENT ON COLUMN acemq.outbox.origin IS 'x-acemq-origin; null: no header';
COMMENT ON COLUMN acemq.outbox.correlation_id IS 'x-acemq-correlation and property correlation-id; null: the message id, in the header only';
COMMENT ON COLUMN acemq.outbox.causation_id IS 'x-acemq-causation: the message that caused this one';
COMMENT ON COLUMN acemq.outbox.reply_to IS 'property reply-to and acemq-reply-to; of a hop, the queue of the step that sent it';
COMMENT ON COLUMN acemq.outbox.ordering_key IS 'rows with the same one leave strictly one after the other; null: the lane is that of the exchange';
COMMENT ON COLUMN acemq.outbox.headers IS 'the application''s own headers; the reserved ones are built from the other columns';
COMMENT ON COLUMN acemq.outbox.expiration IS 'milliseconds, as the AMQP property';
COMMENT ON COLUMN acemq.outbox.priority IS 'property priority; null: none';
COMMENT ON COLUMN acemq.outbox.not_before IS 'not sent before this time';
COMMENT ON COLUMN acemq.outbox.ladder_due_at IS 'sent at once, onto the ladder of rung queues, which delivers it at this time';
COMMENT ON COLUMN acemq.outbox.next_attempt_at IS 'after a failed attempt: not tried again before this time';
COMMENT ON COLUMN acemq.outbox.retired_at IS 'when the last allowed attempt failed; waits for outbox_release or outbox_discard';
COMMENT ON COLUMN acemq.outbox.published_at IS 'when the broker confirmed it; the row is kept for acemq.outbox_retention';
COMMENT ON COLUMN acemq.outbox.leased_until IS 'a relay outside the server holds the row until then (outbox_claim)';
COMMENT ON COLUMN acemq.outbox.leased_by IS 'the name that the relay outside the server gave';
COMMENT ON COLUMN acemq.outbox.last_error IS 'what the broker said at the last failed attempt';
COMMENT ON COLUMN acemq.outbox.properties IS 'encoded AMQP properties, sent unchanged: of outbox_add_raw, or of a consumer''s retry, dead letter, reply or hop';
COMMENT ON COLUMN acemq.outbox.mandatory IS 'false: the message counts as published even if no queue takes it; true: it was added by outbox_add_raw; null: any other';
COMMENT ON TABLE acemq.identity IS 'the server and database that may relay from here; a foreign row means a restored copy';
COMMENT ON COLUMN acemq.identity.system_identifier IS 'of the server, as pg_control_system() shows it';
COMMENT ON COLUMN acemq.identity.database IS 'oid of the database';
COMMENT ON COLUMN acemq.identity.paused IS 'relay_pause() was called; relay_resume() ends it';
CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_text'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add(text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'record a message in this transaction and return its id (text payload, well-formed JSON unless content_type says otherwise)';
CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_json'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add(text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'record a message in this transaction and return its id (json payload, its bytes kept)';
CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_jsonb'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add(text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'record a message in this transaction and return its id (jsonb payload, as PostgreSQL renders it)';
CREATE OR REPLACE FUNCTION acemq.outbox_add(
    exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add(text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, timestamptz)
    IS 'record a message in this transaction and return its id (bytea payload, as it is)';
CREATE OR REPLACE FUNCTION acemq.outbox_add_raw(
    exchange text, routing_key text, body bytea, properties jsonb DEFAULT NULL, headers jsonb DEFAULT NULL,
    ordering_key text DEFAULT NULL, not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_raw'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add_raw IS 'record a message with these AMQP properties and no envelope, and return its id';
CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_at_text'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'record a message to be delivered at that time and return its id (text payload, well-formed JSON unless content_type says otherwise)';
CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_at_json'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'record a message to be delivered at that time and return its id (json payload, its bytes kept)';
CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_at_jsonb'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'record a message to be delivered at that time and return its id (jsonb payload, as PostgreSQL renders it)';
CREATE OR REPLACE FUNCTION acemq.schedule_at(
    due timestamptz, exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_at_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.schedule_at(timestamptz, text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'record a message to be delivered at that time and return its id (bytea payload, as it is)';
CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload text,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_in_text'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, text, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'record a message to be delivered after that time and return its id (text payload, well-formed JSON unless content_type says otherwise)';
CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload json,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_in_json'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, json, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'record a message to be delivered after that time and return its id (json payload, its bytes kept)';
CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload jsonb,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_in_jsonb'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, jsonb, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'record a message to be delivered after that time and return its id (jsonb payload, as PostgreSQL renders it)';
CREATE OR REPLACE FUNCTION acemq.schedule_in(
    delay interval, exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    via text DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_schedule_in_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.schedule_in(interval, text, text, bytea, text, jsonb, text, text, text, integer, text, integer, interval, text, boolean, text, text)
    IS 'record a message to be delivered after that time and return its id (bytea payload, as it is)';
CREATE OR REPLACE FUNCTION acemq.outbox_cancel(message_id text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_cancel';
COMMENT ON FUNCTION acemq.outbox_cancel(text) IS
    'takes a message back; false if it is unknown or the relay has fetched it';
CREATE OR REPLACE FUNCTION acemq.outbox_sweep(timeout interval DEFAULT '10 s') RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_sweep';
COMMENT ON FUNCTION acemq.outbox_sweep(interval) IS
    'wakes the relay and waits until everything committed and due is sent; returns how many messages that were';
CREATE OR REPLACE FUNCTION acemq.outbox_release(message_id text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_release';
COMMENT ON FUNCTION acemq.outbox_release(text) IS
    'puts a retired message back into its lane, or tries one that backs off now, with no attempts; false if it is neither';
CREATE OR REPLACE FUNCTION acemq.outbox_release_all(exchange text DEFAULT NULL) RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_release_all';
COMMENT ON FUNCTION acemq.outbox_release_all(text) IS
    'puts all retired messages, or those of one exchange, back into their lanes and ends the back-off of the others; returns how many';
CREATE OR REPLACE FUNCTION acemq.outbox_discard(message_id text, reason text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_discard';
COMMENT ON FUNCTION acemq.outbox_discard(text, text) IS
    'drops a retired message or a stuck copy and logs it with the reason; false if there is none';
CREATE OR REPLACE FUNCTION acemq.outbox_purge(older_than interval) RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_purge';
COMMENT ON FUNCTION acemq.outbox_purge(interval) IS
    'removes published messages older than that, never waiting or retired ones; returns how many';
CREATE OR REPLACE FUNCTION acemq.relay_pause() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_relay_pause';
COMMENT ON FUNCTION acemq.relay_pause() IS
    'stops relaying in this database, also over a restart, until relay_resume()';
CREATE OR REPLACE FUNCTION acemq.relay_resume() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_relay_resume';
COMMENT ON FUNCTION acemq.relay_resume() IS
    'starts relaying in this database again; for a restored copy: allows it to send';
CREATE OR REPLACE FUNCTION acemq._identity_insert() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_insert';
COMMENT ON FUNCTION acemq._identity_insert() IS 'internal: takes a row of acemq.identity that is there already for the same one';
CREATE OR REPLACE FUNCTION acemq.outbox_claim(
    batch integer DEFAULT 100, lease interval DEFAULT '60 s', relay text DEFAULT NULL)
RETURNS TABLE (
    id bigint, message_id text, exchange text, routing_key text, content_type text, headers jsonb, body bytea,
    priority integer, expiration bigint, reply_to text, attempts integer, persistent boolean)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 100
    AS 'MODULE_PATHNAME', 'acemq_outbox_claim';
COMMENT ON FUNCTION acemq.outbox_claim(integer, interval, text) IS
    'leases messages that may go out now to a relay outside the server';
CREATE OR REPLACE FUNCTION acemq.outbox_mark_published(id bigint, relay text DEFAULT NULL) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_mark_published';
COMMENT ON FUNCTION acemq.outbox_mark_published(bigint, text) IS
    'reports that a claimed message is confirmed; false if the lease is not held';
CREATE OR REPLACE FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text DEFAULT NULL) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_mark_failed';
COMMENT ON FUNCTION acemq.outbox_mark_failed(bigint, text, text) IS
    'reports a failed attempt of a claimed message; false if the lease is not held';
-- What status, metrics and doctor() cannot read in SQL; src/admin/readers.c lists the keys.
--
-- No privilege set has these functions.  Their callers are SECURITY DEFINER, so the grants in the dump of an
-- earlier release suffice.

CREATE OR REPLACE FUNCTION acemq._read_relay() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_relay';
COMMENT ON FUNCTION acemq._read_relay IS 'internal: state, counters and error texts of the relay and the scheduler';

CREATE OR REPLACE FUNCTION acemq._read_counters() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_counters';
COMMENT ON FUNCTION acemq._read_counters IS 'internal: counters with labels, in the arrays targets, series and consumers';

CREATE OR REPLACE FUNCTION acemq._read_setup() RETURNS jsonb
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_read_setup';
COMMENT ON FUNCTION acemq._read_setup IS 'internal: the launcher, the worker''s settings, and whether this database may relay';

CREATE OR REPLACE FUNCTION acemq._url_problem(url text) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_url_problem';
COMMENT ON FUNCTION acemq._url_problem IS 'internal: why a broker URL is invalid, or NULL';

-- Monitoring reads acemq's tables only through this function: it must answer while a migration holds locks, and
-- must not run the index expressions of a transferred table as a superuser.
--
--   query    returns one text per finding, and nothing if the first table is empty
--   tables   all that it reads; write VARIADIC ARRAY[...], so that no overload can match the call better
--
-- Returns no row if one of the tables is locked or missing.
CREATE OR REPLACE FUNCTION acemq._find(query text, VARIADIC tables text[]) RETURNS TABLE (count bigint, example text)
    LANGUAGE c STRICT ROWS 1 AS 'MODULE_PATHNAME', 'acemq_find';
COMMENT ON FUNCTION acemq._find IS 'internal: counts the rows of a query as the tables'' owner, without waiting for a lock';
CREATE OR REPLACE VIEW acemq.outbox_pending AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, o.attempts, o.next_attempt_at, o.last_error,
       pg_catalog.octet_length(o.body) AS body_size, o.leased_until, o.leased_by, o.ladder_due_at
FROM acemq.outbox o
WHERE o.retired_at IS NULL AND o.published_at IS NULL;
COMMENT ON VIEW acemq.outbox_pending IS 'messages that wait to be sent';
COMMENT ON COLUMN acemq.outbox_pending.next_attempt_at IS 'after a failed attempt: not tried again before this time';
COMMENT ON COLUMN acemq.outbox_pending.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_pending.ladder_due_at IS 'goes onto the ladder, which delivers it to exchange and routing_key at this time';
CREATE OR REPLACE VIEW acemq.outbox_retired AS
SELECT o.id, o.message_id, o.exchange, o.routing_key, o.ordering_key,
       COALESCE(o.type, NULLIF(o.routing_key, ''), 'message') AS type,
       o.created_at, o.not_before, o.attempts, o.next_attempt_at, o.last_error,
       pg_catalog.octet_length(o.body) AS body_size, o.retired_at, o.ladder_due_at
FROM acemq.outbox o
WHERE o.retired_at IS NOT NULL;
COMMENT ON VIEW acemq.outbox_retired IS 'messages that failed acemq.max_attempts times and wait for outbox_release or outbox_discard';
COMMENT ON COLUMN acemq.outbox_retired.body_size IS 'bytes';
COMMENT ON COLUMN acemq.outbox_retired.ladder_due_at IS 'goes onto the ladder, which delivers it to exchange and routing_key at this time';
CREATE OR REPLACE FUNCTION acemq._status(
    OUT state text, OUT since timestamptz, OUT broker text, OUT pending bigint, OUT oldest_age interval,
    OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint,
    OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision,
    OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamptz,
    OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text,
    OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint,
    OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamptz, OUT scheduler_problem text)
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT * FROM jsonb_populate_record(NULL::acemq.status, acemq._read_relay())
$$;
COMMENT ON FUNCTION acemq._status() IS 'internal: the row of acemq.status';
CREATE OR REPLACE VIEW acemq.status AS SELECT s.* FROM acemq._status() s;
COMMENT ON VIEW acemq.status IS 'the relay of this database, one row, read from shared memory';
COMMENT ON COLUMN acemq.status.state IS 'starting, relaying, idle, disconnected, blocked, paused, fenced or needs restart';
COMMENT ON COLUMN acemq.status.since IS 'when this state began';
COMMENT ON COLUMN acemq.status.broker IS 'where the worker is, or was last, connected, and to what';
COMMENT ON COLUMN acemq.status.pending IS 'committed messages that are neither sent nor retired, those not due yet included';
COMMENT ON COLUMN acemq.status.pending_approximate IS 'the rows have not been counted since the server started';
COMMENT ON COLUMN acemq.status.oldest_age IS 'of the oldest unsent message the worker knows, counted from the add; those not due yet are left out';
COMMENT ON COLUMN acemq.status.retired IS 'messages that wait for outbox_release() or outbox_discard()';
COMMENT ON COLUMN acemq.status.in_flight IS 'messages sent whose outcome is not known yet';
COMMENT ON COLUMN acemq.status.published IS 'messages that the broker confirmed';
COMMENT ON COLUMN acemq.status.failed IS 'failed attempts';
COMMENT ON COLUMN acemq.status.returned IS 'failed attempts because no queue was bound';
COMMENT ON COLUMN acemq.status.nacked IS 'failed attempts because the broker refused the message';
COMMENT ON COLUMN acemq.status.reconnects IS 'connections made, the first one included';
COMMENT ON COLUMN acemq.status.overtaken IS 'rows that were confirmed while an earlier row of their lane had failed';
COMMENT ON COLUMN acemq.status.resent IS 'messages put on the wire again after a loss: possible duplicates';
COMMENT ON COLUMN acemq.status.lag_p50 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.lag_p95 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.lag_p99 IS 'seconds from the add (or the due time) to the confirm, of the last minutes';
COMMENT ON COLUMN acemq.status.skipped_turns IS 'turns of the worker skipped because a lock was not to be had at once, or broken off by an error';
COMMENT ON COLUMN acemq.status.last_error IS 'the last failure of a message or of the connection, whichever is newer';
COMMENT ON COLUMN acemq.status.last_error_at IS 'when that was';
COMMENT ON COLUMN acemq.status.held_by IS 'the lane that is held longest, the message that holds it, and until when; outbox_pending shows its error and all the others';
COMMENT ON COLUMN acemq.status.worker_pid IS 'process id of the worker; null: there is none';
COMMENT ON COLUMN acemq.status.ladder_scheduled IS 'messages that schedule_at() and schedule_in() of this database sent onto the ladder';
COMMENT ON COLUMN acemq.status.ladder_delivered IS 'messages of the ladder that this worker delivered, whoever scheduled them';
COMMENT ON COLUMN acemq.status.ladder_hops IS 'times this worker put a message onto a rung of the ladder';
COMMENT ON COLUMN acemq.status.ladder_malformed IS 'messages in the ladder''s control queue that could not be read and were dropped';
COMMENT ON COLUMN acemq.status.scheduler IS 'consumer of the ladder''s control queue: off, disconnected, not consuming, consuming or blocked';
COMMENT ON COLUMN acemq.status.scheduler_since IS 'when that began';
COMMENT ON COLUMN acemq.status.scheduler_problem IS 'why it does not consume, what of the ladder is not as it should be, or where a message goes that its target does not take; stays for about a minute after an interruption';
-- acemq.metrics: one row per name and labels, under the names that the AceMQ libraries use.
-- docs/monitoring.md lists them.
--
-- It never reads the outbox, so it costs the same however many rows wait.  An unknown number has no row: without a
-- slot in shared memory only the states are there.
--
-- Rows of one name must differ in a label that the sql_exporter configuration of 0.2.0 lists, or its whole scrape
-- fails.  That is why buckets repeat `le` as `step`.

CREATE OR REPLACE FUNCTION acemq._relay_metrics(relay jsonb) RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ -- embedded
    SELECT 'acemq.relay.in.state', jsonb_build_object('state', state), (state = $1 ->> 'state')::int::float8
    FROM unnest('{starting, relaying, idle, disconnected, blocked, paused, fenced, needs restart}'::text[]) state
    UNION ALL
    SELECT 'acemq.scheduler.in.state', jsonb_build_object('state', state),
           (state = coalesce($1 ->> 'scheduler', 'off'))::int
    FROM unnest('{off, disconnected, not consuming, consuming, blocked}'::text[]) state
    UNION ALL
    SELECT name, '{}', ($1 ->> key)::float8
    FROM (VALUES ('acemq.outbox.added.total', 'added'),
                 ('acemq.outbox.returned.total', 'returned'),
                 ('acemq.outbox.dropped.total', 'dropped'),
                 ('acemq.outbox.nacked.total', 'nacked'),
                 ('acemq.outbox.resent.total', 'resent'),
                 ('acemq.outbox.overtaken.total', 'overtaken'),
                 ('acemq.outbox.purged.total', 'outbox_purged'),
                 ('acemq.outbox.pending', 'pending'),
                 ('acemq.outbox.retired', 'retired'),
                 ('acemq.outbox.in.flight', 'in_flight'),
                 ('acemq.outbox.lag.p50', 'lag_p50'),
                 ('acemq.outbox.lag.p95', 'lag_p95'),
                 ('acemq.outbox.lag.p99', 'lag_p99'),
                 ('acemq.relay.reconnects.total', 'reconnects'),
                 ('acemq.relay.skipped.turns.total', 'skipped_turns'),
                 ('acemq.schedule.scheduled.total', 'ladder_scheduled'),
                 ('acemq.schedule.delivered.total', 'ladder_delivered'),
                 ('acemq.schedule.hops.total', 'ladder_hops'),
                 ('acemq.schedule.malformed.total', 'ladder_malformed'),
                 ('acemq.schedule.ladder.problems', 'ladder_problems'),
                 ('acemq.idempotency.purged.total', 'claims_purged'),
                 ('acemq.handler.processes', 'handlers')) AS numbers (name, key)
    WHERE $1 ->> key IS NOT NULL
    UNION ALL
    SELECT name, '{}', greatest(extract(epoch FROM clock_timestamp() - ($1 ->> key)::timestamptz), 0)
    FROM (VALUES ('acemq.outbox.oldest.age', 'oldest'),
                 ('acemq.outbox.lag', 'oldest'),
                 ('acemq.outbox.held.age', 'held_since')) AS ages (name, key)
    WHERE $1 ? 'pending'
    UNION ALL
    SELECT name, '{}', value
    FROM (VALUES ('acemq.relay.connected', ($1 ->> 'state' IN ('relaying', 'idle', 'blocked'))::int),
                 ('acemq.outbox.pending.approximate', ($1 ->> 'pending_approximate')::boolean::int),
                 ('acemq.relay.blocked.seconds.total', ($1 ->> 'blocked_us')::float8 / 1e6)) AS derived (name, value)
    WHERE $1 ? 'pending' AND value IS NOT NULL
$$;
COMMENT ON FUNCTION acemq._relay_metrics IS 'internal: the metrics in the result of _read_relay()';

CREATE OR REPLACE FUNCTION acemq._event_metrics(counters jsonb) RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ -- embedded
    WITH series AS (
        SELECT *, jsonb_build_object('outcome', outcome, key1, coalesce(label1, ''), key2, coalesce(label2, '')) - ''
               AS labels
        FROM jsonb_to_recordset($1 -> 'series')
             AS s (kind text, outcome text, label1 text, label2 text, events float8, duration_us float8, buckets jsonb)
        JOIN (VALUES ('request', 'routing.key', 'message.type'), ('replay', 'queue', ''),
                     ('pipeline', 'pipeline', 'step'), ('saga', 'saga', '')) AS label_keys (kind, key1, key2) USING (kind))
    SELECT name, jsonb_build_object('exchange', coalesce(exchange, ''), 'routing.key', coalesce(routing_key, ''),
                                    'outcome', outcome), value
    FROM jsonb_to_recordset($1 -> 'targets')
         AS t (exchange text, routing_key text, published float8, failed float8, lag_us float8),
         LATERAL (VALUES ('acemq.outbox.total', 'published', published),
                         ('acemq.outbox.total', 'failed', failed),
                         ('acemq.outbox.lag.count', 'published', published),
                         ('acemq.outbox.lag.sum', 'published', lag_us / 1e6)) AS m (name, outcome, value)
    UNION ALL
    SELECT name, labels, value
    FROM series JOIN LATERAL (VALUES
        ('request', 'acemq.request.total', events),
        ('request', 'acemq.request.duration.count', events),
        ('request', 'acemq.request.duration.sum', duration_us / 1e6),
        ('replay', 'acemq.replay.total', events),
        ('pipeline', 'acemq.pipeline.run.total', events),
        ('pipeline', 'acemq.pipeline.run.duration.count', events),
        ('pipeline', 'acemq.pipeline.run.duration.sum', duration_us / 1e6),
        ('saga', 'acemq.saga.run.total', events),
        ('saga', 'acemq.saga.run.duration.count', events),
        ('saga', 'acemq.saga.run.duration.sum', duration_us / 1e6)) AS m (kind, name, value) USING (kind)
    UNION ALL
    SELECT 'acemq.request.duration.bucket', labels || jsonb_build_object('le', le, 'step', le), count::float8
    FROM series, jsonb_each(buckets) AS b (le, count)
$$;
COMMENT ON FUNCTION acemq._event_metrics IS 'internal: the metrics of publishes, requests, replays, pipelines and sagas';

CREATE OR REPLACE FUNCTION acemq._consumer_metrics(counters jsonb) RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH consumers AS (
        SELECT c, jsonb_build_object('consumer', c -> 'name', 'queue', c -> 'queue') AS labels
        FROM jsonb_array_elements($1 -> 'consumers') c),
    -- The libraries know six outcomes, so a duplicate counts as acked and a skipped message as rejected.
    outcomes AS (
        SELECT labels, outcome, sum((c -> key)::float8) AS events, sum((c -> (key || '_us'))::float8) / 1e6 AS seconds
        FROM consumers, (VALUES ('acked', 'acked'), ('duplicate', 'acked'), ('retried', 'retried'),
                                ('in_progress', 'in_progress'), ('rejected', 'rejected'), ('skipped', 'rejected'),
                                ('dead_lettered', 'dead_lettered'), ('parked', 'parked')) AS o (key, outcome)
        GROUP BY labels, outcome)
    SELECT name, labels || jsonb_build_object('outcome', outcome), value
    FROM outcomes, LATERAL (VALUES ('acemq.consume.total', events),
                                   ('acemq.consume.duration.count', events),
                                   ('acemq.consume.duration.sum', seconds)) AS m (name, value)
    UNION ALL
    SELECT 'acemq.consume.duration.bucket', labels || jsonb_build_object('le', le, 'step', le), count::float8
    FROM consumers, jsonb_each(c -> 'buckets') AS b (le, count)
    UNION ALL
    SELECT 'acemq.consume.attempts.count', labels, sum(events) FROM outcomes GROUP BY labels
    UNION ALL
    SELECT name, labels, (c -> key)::float8
    FROM consumers, (VALUES ('acemq.consume.attempts.sum', 'attempts'),
                            ('acemq.consume.in.flight', 'in_flight'),
                            ('acemq.consume.duplicates.total', 'duplicate'),
                            ('acemq.consume.unkeyed.total', 'unkeyed'),
                            ('acemq.consume.answered.total', 'answered'),
                            ('acemq.consume.unanswerable.total', 'unanswerable'),
                            ('acemq.consume.crashes.total', 'crashes'),
                            ('acemq.messages.retried.total', 'retried'),
                            ('acemq.messages.set.aside.failed', 'set_aside_failed')) AS m (name, key)
    UNION ALL
    SELECT 'acemq.messages.dead.lettered.total', labels || jsonb_build_object('outcome', outcome), value
    FROM consumers, LATERAL (VALUES ('dead_lettered', (c -> 'dead_lettered')::float8 + (c -> 'rejected')::float8),
                                    ('parked', (c -> 'parked')::float8)) AS m (outcome, value)
    UNION ALL
    SELECT 'acemq.consumer.in.state', labels || jsonb_build_object('state', state), (state = c ->> 'state')::int
    FROM consumers, unnest('{waiting, consuming, paused, stopped}'::text[]) state
$$;
COMMENT ON FUNCTION acemq._consumer_metrics IS 'internal: the metrics of the consumers';

CREATE OR REPLACE FUNCTION acemq._refused_declarations() RETURNS TABLE (count bigint, example text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT * FROM acemq._find($q$
        SELECT format('%s %L: %s', kind, name, error)
        FROM acemq.declaration JOIN acemq.declaration_result USING (revision) WHERE error IS NOT NULL
        $q$, VARIADIC ARRAY['declaration', 'declaration_result'])
$$;
COMMENT ON FUNCTION acemq._refused_declarations IS 'internal: counts the declarations that the broker refused';

-- A partial index keeps the cost independent of the finished runs.
CREATE OR REPLACE FUNCTION acemq._unresolved_sagas() RETURNS TABLE (count bigint, example text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT * FROM acemq._find($q$
        SELECT format('run %s of %L', id, name) FROM acemq.saga_run WHERE state = 'unresolved'
        $q$, VARIADIC ARRAY['saga_run'])
$$;
COMMENT ON FUNCTION acemq._unresolved_sagas IS 'internal: counts the saga runs whose compensation failed';

CREATE OR REPLACE FUNCTION acemq._metrics() RETURNS TABLE (name text, labels jsonb, value double precision)
    LANGUAGE plpgsql ROWS 50 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
DECLARE
    relay constant jsonb := acemq._read_relay();
    counters constant jsonb := acemq._read_counters();
BEGIN
    RETURN QUERY SELECT * FROM acemq._relay_metrics(relay);
    RETURN QUERY SELECT * FROM acemq._event_metrics(counters);
    RETURN QUERY SELECT * FROM acemq._consumer_metrics(counters);
    IF relay ? 'pending' THEN
        RETURN QUERY SELECT 'acemq.topology.refused', '{}'::jsonb, count::float8 FROM acemq._refused_declarations();
        RETURN QUERY SELECT 'acemq.saga.unresolved', '{}'::jsonb, count::float8 FROM acemq._unresolved_sagas();
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._metrics() IS 'internal: the rows of acemq.metrics';

CREATE OR REPLACE VIEW acemq.metrics AS SELECT m.* FROM acemq._metrics() m;

COMMENT ON VIEW acemq.metrics IS 'the numbers of this database''s relay for a monitoring system, read from shared memory';
COMMENT ON COLUMN acemq.metrics.name IS 'what is counted or measured; for Prometheus each dot becomes an underscore';
COMMENT ON COLUMN acemq.metrics.labels IS 'which of several, as an object of texts; an empty exchange is the default exchange';
COMMENT ON COLUMN acemq.metrics.value IS 'counters begin at zero with the server; durations and ages are seconds';
-- acemq.doctor(): one row per check, with a hint if it is not ok.
--
-- A check is one RETURN QUERY in one of the functions below.  Their argument holds the facts that the readers
-- (49_readers.sql) report.  The doctor never uses the network: it says what the worker last saw, and when.
--
-- It runs as a superuser and must not wait for locks, so a check reads acemq's tables only through acemq._find().

CREATE TYPE acemq._check AS (name text, ok boolean, detail text, hint text);
COMMENT ON TYPE acemq._check IS 'internal: a row of acemq.doctor()';

CREATE OR REPLACE FUNCTION acemq._verdict(name text, problem text, when_ok text, hint text) RETURNS SETOF acemq._check
    LANGUAGE sql IMMUTABLE
AS $$
    SELECT name, problem IS NULL, coalesce(problem, when_ok), hint
$$;
COMMENT ON FUNCTION acemq._verdict IS 'internal: the row of a check that is ok if the problem is NULL';

CREATE OR REPLACE FUNCTION acemq._findings_text(count bigint, what text, example text) RETURNS text
    LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE count WHEN 0 THEN 'none ' || what
                      WHEN 1 THEN format('1 %s: %s', what, example)
                      ELSE format('%s %s, such as %s', count, what, example) END
$$;
COMMENT ON FUNCTION acemq._findings_text IS 'internal: describes findings by their number and one example';

CREATE OR REPLACE FUNCTION acemq._check_processes(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
BEGIN
    SELECT * INTO f FROM jsonb_to_record(facts) AS (
        preloaded boolean, launcher_pid int, slots_exhausted boolean, served_elsewhere int, max_databases int,
        state text, worker_pid int, worker_since text);

    RETURN QUERY SELECT 'library preloaded', f.preloaded, CASE WHEN f.preloaded THEN 'yes' ELSE 'no: nothing relays' END,
        'Add acemq to shared_preload_libraries and restart the server.  Until then any role can read acemq.url with '
        'SHOW, the password too.';
    IF NOT f.preloaded THEN
        RETURN;
    ELSIF pg_is_in_recovery() THEN
        RETURN QUERY SELECT 'launcher', true, 'none: this server is a standby', NULL;
        RETURN QUERY SELECT 'worker', true, 'none: a standby relays when it has been promoted', NULL;
        RETURN;
    END IF;

    RETURN QUERY SELECT * FROM acemq._verdict('launcher',
        CASE WHEN f.launcher_pid = 0 THEN 'not running' END, 'process ' || f.launcher_pid,
        'See the server''s log; max_worker_processes may be used up.');

    RETURN QUERY SELECT * FROM acemq._verdict('background worker slots',
        CASE WHEN f.slots_exhausted THEN 'the last worker could not be started: none was free' END, 'available',
        'Raise max_worker_processes and restart the server.');

    IF f.worker_pid IS NOT NULL THEN
        RETURN QUERY SELECT 'worker', true, format('process %s, since %s', f.worker_pid, f.worker_since), NULL;
    ELSIF f.state = 'fenced' THEN
        RETURN QUERY SELECT 'worker', true, 'none: a fenced copy needs no process', NULL;
    ELSIF f.served_elsewhere >= f.max_databases THEN
        RETURN QUERY SELECT 'worker', false,
            format('none: the limit acemq.max_databases = %s is reached by other databases', f.max_databases),
            'Raise acemq.max_databases and restart the server, or drop the extension where it is not used.';
    ELSE
        RETURN QUERY SELECT 'worker', false, 'no worker serves this database',
            'It should start within seconds; if it does not, see the server''s log.';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._check_processes IS 'internal: checks of library, launcher and worker';

CREATE OR REPLACE FUNCTION acemq._backlog_is_old(facts jsonb) RETURNS boolean
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT ((facts ->> 'oldest')::timestamptz < clock_timestamp() - interval '1 minute') IS TRUE
$$;
COMMENT ON FUNCTION acemq._backlog_is_old IS 'internal: whether a message has waited long enough to be reported';

CREATE OR REPLACE FUNCTION acemq._relay_is_unwanted(facts jsonb) RETURNS boolean
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT facts @> '{"settings_of_worker": true, "relay_on": false, "relay_differs": false}'
        AND NOT acemq._backlog_is_old(facts)
$$;
COMMENT ON FUNCTION acemq._relay_is_unwanted IS 'internal: whether acemq.relay is off everywhere and no message suffers from it';

-- The worker's settings count.  A session may have others: by SET, by ALTER ROLE, or by an ALTER DATABASE after the
-- worker started.  A refused line of the configuration file is in force nowhere, so only the file shows it.
CREATE OR REPLACE FUNCTION acemq._check_settings(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    unwanted constant boolean := acemq._relay_is_unwanted(facts);
    restart_hint constant text := 'If it was set with ALTER DATABASE, call acemq.worker_restart(); settings of a '
        'session or an ordinary role are not the worker''s.';
    f record;
BEGIN
    SELECT *, CASE WHEN settings_of_worker THEN 'in the worker' ELSE 'in this session' END AS place INTO f
    FROM jsonb_to_record(facts) AS (
        settings_of_worker boolean, has_url boolean, url_differs boolean, relay_on boolean, relay_differs boolean);

    -- Any unreadable line or unknown name keeps the whole file from being applied.  A value may hold a password, and
    -- the error of an unreadable line repeats a part of it, so neither is shown.
    IF has_function_privilege('pg_show_all_file_settings()', 'EXECUTE') THEN
        RETURN QUERY SELECT * FROM acemq._verdict('configuration file',
            (SELECT string_agg(format('%s (%s, line %s)', problem, regexp_replace(sourcefile, '^.*/', ''), sourceline),
                               '; ' ORDER BY seqno)
             FROM pg_show_all_file_settings(), coalesce(
                 CASE WHEN name ILIKE 'acemq.url' THEN name || ' cannot be used: ' || acemq._url_problem(setting) END,
                 name || ': ' || error, 'a line that cannot be read') problem
             WHERE error IS NOT NULL AND (name IS NULL OR name ILIKE 'acemq.%' OR error LIKE 'unrecognized%')),
            'nothing of ours in it is refused',
            'Correct the file and call pg_reload_conf(); until then the values of before are in force.');
    END IF;

    RETURN QUERY SELECT 'broker URL', NOT f.url_differs AND (f.has_url OR unwanted),
        CASE WHEN f.url_differs AND f.has_url THEN 'acemq.url is set in the worker, to another value than in this session'
             WHEN f.url_differs THEN 'acemq.url is empty in the worker, but set in this session'
             WHEN f.has_url THEN 'acemq.url is set ' || f.place
             WHEN unwanted THEN 'acemq.url is empty, and acemq.relay is off'
             ELSE 'acemq.url is empty ' || f.place END,
        CASE WHEN f.url_differs THEN restart_hint
             ELSE 'Set acemq.url with ALTER SYSTEM and reload the configuration, or with ALTER DATABASE and call '
                  'acemq.worker_restart().' END;

    RETURN QUERY SELECT 'relay on', NOT f.relay_differs AND (f.relay_on OR unwanted),
        CASE WHEN f.relay_differs AND f.relay_on THEN 'acemq.relay is on in the worker, but off in this session'
             WHEN f.relay_differs THEN 'acemq.relay is off in the worker, but on in this session'
             WHEN f.relay_on THEN 'acemq.relay is on ' || f.place
             WHEN unwanted THEN 'acemq.relay is off, and no message has waited for long'
             ELSE 'acemq.relay is off ' || f.place END,
        CASE WHEN f.relay_differs THEN restart_hint
             ELSE 'Turn acemq.relay on, unless a relay outside the server sends the messages; if it is a setting of '
                  'the database, call acemq.worker_restart() afterwards.' END;
END
$$;
COMMENT ON FUNCTION acemq._check_settings IS 'internal: checks of the settings';

CREATE OR REPLACE FUNCTION acemq._check_identity(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._verdict('identity',
        CASE WHEN facts ->> 'fenced' = 'true' THEN 'fenced: this is a copy of another database, or a dump was loaded here' END,
        'this database may relay',
        'Call acemq.relay_resume() if it may send messages; leave it alone if the original still does.');

    RETURN QUERY SELECT * FROM acemq._verdict('not paused',
        CASE WHEN facts ->> 'paused' = 'true' THEN 'relaying is paused' END, 'relaying is not paused',
        'Call acemq.relay_resume().');
END
$$;
COMMENT ON FUNCTION acemq._check_identity IS 'internal: checks whether this database may relay';

CREATE OR REPLACE FUNCTION acemq._check_versions(library text) RETURNS SETOF acemq._check
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$ -- embedded
    SELECT 'versions', extversion = $1,
        CASE extversion WHEN $1 THEN 'library and extension are both ' || $1
                        ELSE format('the extension is %s, the library %s', extversion, $1) END,
        'Run ALTER EXTENSION acemq UPDATE, or restart the server if its files are newer than the library it runs.'
    FROM pg_extension WHERE extname = 'acemq'
$$;
COMMENT ON FUNCTION acemq._check_versions IS 'internal: checks that library and SQL objects have the same version';

CREATE OR REPLACE FUNCTION acemq._check_catalogs(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    long_ago constant timestamptz := clock_timestamp() - interval '5 minutes';
    outbox constant regclass := 'acemq.outbox'::text;
BEGIN
    RETURN QUERY SELECT * FROM acemq._verdict('old snapshots',
        (SELECT string_agg(held, '; ') FROM (
            SELECT format('process %s (%s) has been in a transaction since %s', pid, backend_type, xact_start)
            FROM pg_stat_activity
            WHERE (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL) AND pid <> pg_backend_pid()
              AND datname = current_database() AND NOT pg_is_in_recovery() AND xact_start < long_ago
              AND coalesce(leader_pid, pid) NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
            UNION ALL
            SELECT format('replication slot %I is %s transactions behind', slot_name, age(xmin))
            FROM pg_replication_slots WHERE age(xmin) > 1000000) AS holders (held)),
        'no session or replication slot holds vacuum back',
        'End that transaction: dead rows of the outbox cannot be removed, and reading it gets slower.');

    RETURN QUERY SELECT * FROM acemq._verdict('prepared transactions',
        (SELECT string_agg(format('%L, prepared %s', gid, prepared), '; ')
         FROM pg_prepared_xacts WHERE database = current_database() AND prepared < long_ago),
        'none is older than five minutes',
        'Commit or roll it back: until then its messages wait, and it holds vacuum back.');

    -- The skipped turns show what a lock has cost that is gone by now.
    RETURN QUERY SELECT * FROM acemq._verdict('locks',
        (SELECT string_agg(CASE WHEN granted THEN format('process %s holds %s', pid, mode)
                                ELSE format('process %s waits for %s behind process %s', pid, mode,
                                            array_to_string(pg_blocking_pids(pid), ', ')) END, '; ')
         FROM pg_locks
         WHERE locktype = 'relation' AND relation = outbox
           AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
           AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')),
        concat('nobody holds a lock that keeps the worker out, or waits for one',
               '; turns skipped so far: ' || nullif(facts ->> 'skipped_turns', '0')),
        'The worker does not wait for locks, it skips its turn: end that transaction, or the one that it waits for; '
        'pg_terminate_backend() ends a process.');

    RETURN QUERY SELECT * FROM acemq._verdict('permanent tables',
        (SELECT string_agg(oid::regclass::text, ', ')
         FROM pg_class WHERE relkind IN ('r', 'p') AND relnamespace = 'acemq'::regnamespace AND relpersistence <> 'p'),
        'no table of ours is unlogged',
        'Run ALTER TABLE ... SET LOGGED: an unlogged table is empty after a crash.');

    -- FOR ALL TABLES cannot leave the outbox out; where that does harm, the subscriber's doctor says so.
    RETURN QUERY SELECT * FROM acemq._verdict('publication',
        (SELECT string_agg(format('the outbox is in publication %I', pubname), '; ')
         FROM pg_publication p
         WHERE EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = outbox)
            OR EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid AND pnnspid = 'acemq'::regnamespace)),
        'the outbox is in no publication',
        'A subscriber that has the extension would send every message again: leave acemq.outbox out, or set '
        'acemq.relay = off there.');

    RETURN QUERY SELECT * FROM acemq._verdict('subscription',
        (SELECT string_agg(format('the outbox is filled by subscription %I', s.subname), '; ')
         FROM pg_subscription_rel r JOIN pg_subscription s ON s.oid = r.srsubid
         WHERE r.srrelid = outbox AND current_setting('acemq.relay', true) IS DISTINCT FROM 'off'),
        'the outbox is filled by no subscription',
        'These messages are sent by the publisher too: take acemq.outbox out of its publication, or set '
        'acemq.relay = off here.');
END
$$;
COMMENT ON FUNCTION acemq._check_catalogs IS 'internal: checks of transactions, locks and replication';

CREATE OR REPLACE FUNCTION acemq._check_broker(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    state constant text := facts ->> 'state';
    state_since constant text := concat_ws(' since ', state, facts ->> 'since');
    error constant text := 'at ' || (facts ->> 'connection_error_at') || ': ' || (facts ->> 'connection_error');
    cause constant text := CASE WHEN state = 'paused' AND facts ->> 'relay_on' = 'false' THEN 'relay off'
                                WHEN state <> 'disconnected' THEN state
                                WHEN facts ->> 'connect_problem' IS NOT NULL THEN facts ->> 'connect_problem'
                                WHEN facts @> '{"settings_of_worker": true, "has_url": false}' THEN 'no URL'
                                ELSE state END;
BEGIN
    IF state IN ('relaying', 'idle') THEN
        RETURN QUERY SELECT 'broker', true, format('%s, %s', facts ->> 'broker', state_since), NULL;
    ELSIF state = 'paused' AND acemq._relay_is_unwanted(facts) THEN
        RETURN QUERY SELECT 'broker', true, 'not connected: acemq.relay is off', NULL;
    ELSE
        RETURN QUERY SELECT 'broker', false, concat_ws('; ', problem, state_since, evidence), hint
        FROM (VALUES
            ('blocked', 'the broker has blocked publishing', error,
             'It is low on memory or disk space: relaying goes on by itself when that has ended.'),
            ('relay off', 'not connected: acemq.relay is off', NULL, 'See the check "relay on".'),
            ('paused', 'not connected: relaying is paused', NULL, 'Call acemq.relay_resume().'),
            ('fenced', 'not connected: this database is a copy of another one', NULL,
             'Call acemq.relay_resume() if this copy may send messages; leave it alone if it is for tests.'),
            ('needs restart', 'not connected: library and extension do not fit', NULL, 'See the check of the versions.'),
            ('starting', 'not connected: the worker is starting, or none runs', NULL, 'See the check of the worker.'),
            ('no URL', 'not connected: the worker has no broker URL', NULL, 'See the check of the broker URL.'),
            ('login refused', 'the broker refuses the login', error,
             'Correct user, password and virtual host in acemq.url; where acemq.password_file is set, the password is '
             'its first line. The worker tries again twice a minute, and whenever acemq.outbox_sweep() is called.'),
            ('misconfigured', 'not connected: a setting or a file that it names cannot be used', error,
             'Correct it; the worker tries again twice a minute, after a reload, and whenever acemq.outbox_sweep() is '
             'called.'),
            ('unreachable', 'the broker cannot be reached', error,
             'See whether it runs, and whether this server gets to the host and port of acemq.url; what answers '
             'without letting the worker in may be no AMQP broker, or expect TLS (amqps://).  The worker goes on '
             'trying by itself.'),
            ('disconnected', 'not connected', error, 'The worker is about to connect; see the broker''s log if this stays.')
        ) AS causes (name, problem, evidence, hint)
        WHERE name = cause;
    END IF;

    -- A node that is cut off from its cluster keeps the connection open and confirms nothing.
    RETURN QUERY SELECT * FROM acemq._verdict('confirms',
        'nothing has been confirmed since ' || (facts ->> 'unconfirmed_since'), 'none is overdue',
        'Check the broker for a network partition, or a queue that is full or has lost its quorum.  List every node '
        'in acemq.url, so that the relay can move to another one.');
END
$$;
COMMENT ON FUNCTION acemq._check_broker IS 'internal: checks of the relay''s connection';

CREATE OR REPLACE FUNCTION acemq._check_outbox(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
BEGIN
    SELECT *, CASE WHEN row_error_at >= shut_out_since AND row_error LIKE 'table %' THEN row_error END AS table_error
    INTO f FROM jsonb_to_record(facts) AS (
        shut_out_since timestamptz, row_error text, row_error_at timestamptz, pending bigint,
        pending_approximate boolean, oldest timestamptz, held_by text, retired bigint);

    RETURN QUERY SELECT * FROM acemq._verdict('access to the outbox',
        CASE WHEN f.shut_out_since < clock_timestamp() - interval '5 s'
             THEN concat('the worker has not got at it since ', f.shut_out_since, ': ' || f.table_error) END,
        'the worker reads and writes it',
        CASE WHEN f.table_error IS NULL THEN 'See the check of the locks.'
             ELSE 'Mend what it names, a trigger on table acemq.outbox for example, then call acemq.outbox_sweep(). '
                  'Do not restart the worker: a new one would send again what has been published.' END);

    RETURN QUERY SELECT 'backlog', NOT acemq._backlog_is_old(facts),
        concat(CASE WHEN f.pending_approximate THEN 'about ' END, f.pending,
               CASE f.pending WHEN 1 THEN ' message is' ELSE ' messages are' END, ' waiting',
               ', the oldest since ' || f.oldest),
        'See the checks of the broker, of the access to the outbox, and of held lanes.  If they pass, look in '
        'acemq.outbox_pending for a retry or dead letter with a last_error; acemq.outbox_discard() removes one.';

    RETURN QUERY SELECT * FROM acemq._verdict('held lanes', f.held_by, 'none',
        'See acemq.outbox_pending, which has each message''s last error: it is tried again by itself.  Once the cause '
        'is mended, acemq.outbox_release() tries it at once; acemq.outbox_cancel() gives it up, unless a queue may '
        'have it already.  For events that may have no subscriber, call acemq.declare_exchange() with '
        'unroutable => ''drop''.');

    RETURN QUERY SELECT 'retired messages', f.retired = 0,
        f.retired || CASE f.retired WHEN 1 THEN ' message' ELSE ' messages' END,
        'See acemq.outbox_retired, then call acemq.outbox_release() or acemq.outbox_discard().';
END
$$;
COMMENT ON FUNCTION acemq._check_outbox IS 'internal: checks of the waiting and the retired messages';

CREATE OR REPLACE FUNCTION acemq._check_scheduler(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
BEGIN
    -- While there is no connection, scheduler_problem is about that.
    SELECT *, ladder_problems > 0 AND scheduler NOT IN ('off', 'disconnected') AS is_about_ladder
    INTO f FROM jsonb_to_record(facts) AS (
        state text, scheduler text, scheduler_since text, scheduler_problem text, ladder_problems int, ladder_seen_at text);

    IF f.scheduler = 'off' AND f.scheduler_problem IS NULL THEN
        RETURN QUERY SELECT 'scheduler', true, 'off: acemq.scheduler is off in the worker', NULL;
        RETURN QUERY SELECT 'ladder', true, 'not looked at: acemq.scheduler is off in the worker', NULL;
        RETURN;
    END IF;

    RETURN QUERY SELECT 'scheduler', f.scheduler = 'consuming',
        concat(f.scheduler, ' since ' || f.scheduler_since,
               CASE WHEN NOT f.is_about_ladder THEN '; ' || f.scheduler_problem END),
        CASE WHEN f.scheduler = 'off' AND f.state = 'fenced' THEN 'See the check of the identity.'
             WHEN f.scheduler = 'off' THEN 'Scheduled messages that are due in the broker wait until this is mended, '
                                           'or another AceMQ scheduler takes them.'
             WHEN f.scheduler = 'disconnected' THEN 'See the check of the broker; the worker goes on trying by itself.'
             WHEN f.scheduler = 'blocked' THEN 'The broker is low on memory or disk space: the scheduler goes on by '
                                               'itself when that has ended.'
             WHEN f.ladder_problems > 0 THEN 'See the check of the ladder.'
             ELSE 'The worker declares the control queue and consumes it again by itself; see the broker''s log if '
                  'this stays.' END;

    RETURN QUERY SELECT * FROM acemq._verdict('ladder',
        CASE WHEN f.is_about_ladder AND f.scheduler_problem IS NOT NULL THEN f.scheduler_problem
             WHEN f.ladder_problems > 0
             THEN concat(f.ladder_problems, ' of its objects were not as they should be', ' at ' || f.ladder_seen_at)
             WHEN f.ladder_seen_at IS NULL THEN 'not looked at yet' END,
        'rungs and control queue are as they should be, at ' || f.ladder_seen_at,
        CASE WHEN f.ladder_problems = 0 THEN 'See the check of the scheduler.'
             ELSE E'Delete an object that differs while it is empty: the worker declares it again within seconds.  '
                  'Where access is refused, give the user of acemq.url all permissions on ^acemq\\.schedule, or set '
                  'acemq.scheduler = off.' END);
END
$$;
COMMENT ON FUNCTION acemq._check_scheduler IS 'internal: checks of the scheduler and the ladder';

CREATE OR REPLACE FUNCTION acemq._check_receiving() RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    RETURN QUERY SELECT 'topology', count = 0, acemq._findings_text(count, 'refused', example),
        'See acemq.topology.  Declare the object as the broker has it, or call acemq.undeclare().'
    FROM acemq._refused_declarations();

    RETURN QUERY SELECT 'consumers', count(*) = 0,
        acemq._findings_text(count(*), 'with a problem', min(format('"%s" is %s: %s', name, state, problem))),
        'See column problem of acemq.consumers.  A stopped consumer leaves its messages in their queue; a stream '
        'reader that stopped at a message needs acemq.consumer_resume().'
    FROM jsonb_to_recordset(acemq._read_counters() -> 'consumers') AS (name text, state text, problem text)
    WHERE problem IS NOT NULL;

    RETURN QUERY SELECT 'sagas', count = 0, acemq._findings_text(count, 'unresolved', example),
        'A compensation failed: see acemq.sagas, fix the cause, and call acemq.saga_retry().'
    FROM acemq._unresolved_sagas();
END
$$;
COMMENT ON FUNCTION acemq._check_receiving IS 'internal: checks of topology, consumers and sagas';

CREATE OR REPLACE FUNCTION acemq.doctor() RETURNS TABLE ("check" text, ok boolean, detail text, hint text)
    LANGUAGE plpgsql ROWS 20 SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET datestyle = ISO SET jit = off
AS $$
DECLARE
    facts constant jsonb := acemq._read_setup() || acemq._read_relay();
    has_slot constant boolean := facts ? 'pending';
BEGIN
    RETURN QUERY SELECT c.name, c.ok, c.detail, CASE WHEN NOT c.ok THEN c.hint END
    FROM (SELECT * FROM acemq._check_processes(facts)
          UNION ALL SELECT * FROM acemq._check_settings(facts)
          UNION ALL SELECT * FROM acemq._check_identity(facts)
          UNION ALL SELECT * FROM acemq._check_versions(facts ->> 'library')
          UNION ALL SELECT * FROM acemq._check_catalogs(facts)
          UNION ALL SELECT * FROM acemq._check_broker(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_outbox(facts) WHERE has_slot
          UNION ALL SELECT * FROM acemq._check_scheduler(facts) WHERE facts ? 'worker_pid'
          UNION ALL SELECT * FROM acemq._check_receiving()) c;
END
$$;
COMMENT ON FUNCTION acemq.doctor() IS 'checks of library, worker, broker, backlog and tables, with a hint for what is not ok';
COMMENT ON TABLE acemq.idempotency IS 'keys that somebody works on (CLAIMED) and keys whose work is done (CONFIRMED)';
COMMENT ON COLUMN acemq.idempotency.message_id IS 'the key; compared by bytes';
COMMENT ON COLUMN acemq.idempotency.state IS 'CLAIMED or CONFIRMED';
COMMENT ON COLUMN acemq.idempotency.claimed_by IS 'the owner of the claim; null once confirmed';
COMMENT ON COLUMN acemq.idempotency.recorded_at IS 'when it was claimed, or confirmed';
COMMENT ON COLUMN acemq.idempotency.expires_at IS 'the end of the lease while CLAIMED, of the retention once CONFIRMED';
COMMENT ON TYPE acemq.claim IS 'what idempotency_claim() answers: do the work, it is done, somebody is at it';
CREATE OR REPLACE FUNCTION acemq.idempotency_claim(key text, lease interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS acemq.claim
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_claim';
COMMENT ON FUNCTION acemq.idempotency_claim(text, interval, text) IS
    'claims a key: claimed (do the work), duplicate (it is done) or in_progress (somebody is at it); never waits';
CREATE OR REPLACE FUNCTION acemq.idempotency_first_time(key text, lease interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_first_time';
COMMENT ON FUNCTION acemq.idempotency_first_time(text, interval, text) IS
    'claims a key; true if it was claimed, false if its work is done or somebody is at it';
CREATE OR REPLACE FUNCTION acemq.idempotency_confirm(key text, retention interval DEFAULT NULL, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_confirm';
COMMENT ON FUNCTION acemq.idempotency_confirm(text, interval, text) IS
    'records that the work of a key is done; true if this owner still held the claim';
CREATE OR REPLACE FUNCTION acemq.idempotency_forget(key text, owner text DEFAULT NULL) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_forget';
COMMENT ON FUNCTION acemq.idempotency_forget(text, text) IS
    'gives a claim of this owner back; false if there is none; never removes a confirmation';
CREATE OR REPLACE FUNCTION acemq.idempotency_confirmed(key text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_confirmed';
COMMENT ON FUNCTION acemq.idempotency_confirmed(text) IS
    'whether the work of a key is confirmed and its retention has not run out';
CREATE OR REPLACE FUNCTION acemq.idempotency_purge() RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_idempotency_purge';
COMMENT ON FUNCTION acemq.idempotency_purge() IS
    'removes claims whose lease and confirmations whose retention has run out; returns how many';
COMMENT ON TABLE acemq.schema_registry IS 'definitions by id; a row never changes';
COMMENT ON COLUMN acemq.schema_registry.id IS 'what a message carries; never given out twice';
COMMENT ON COLUMN acemq.schema_registry.subject IS 'what the definition is of; compared by bytes';
COMMENT ON COLUMN acemq.schema_registry.schema_version IS 'counted from 1 within the subject';
COMMENT ON COLUMN acemq.schema_registry.format IS 'free text, for example avro, protobuf, json-schema; only avro is interpreted';
COMMENT ON COLUMN acemq.schema_registry.definition IS 'exactly as it was registered';
COMMENT ON COLUMN acemq.schema_registry.fingerprint IS 'SHA-256 of the definition''s bytes in UTF-8, lower-case hexadecimal';
COMMENT ON COLUMN acemq.schema_registry.registered_at IS 'when it was registered, or what schema_import() was told';
COMMENT ON TABLE acemq.schema_registry_seq IS 'the counter of schema_registry.id: one row, never set back';
COMMENT ON COLUMN acemq.schema_registry_seq.only_row IS 'always 1';
COMMENT ON COLUMN acemq.schema_registry_seq.last_id IS 'the last id that was given out';
CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_insert() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_seq_insert';
COMMENT ON FUNCTION acemq._schema_registry_seq_insert() IS
    'internal: takes a row of acemq.schema_registry_seq that is there already for the higher count';
CREATE OR REPLACE FUNCTION acemq.schema_register(subject text, format text, definition text) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_register';
COMMENT ON FUNCTION acemq.schema_register(text, text, text) IS
    'the row of this definition of the subject; made, with the next id, if there is none';
CREATE OR REPLACE FUNCTION acemq.schema_latest(subject text) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_latest';
COMMENT ON FUNCTION acemq.schema_latest(text) IS 'the highest version of the subject; AQ001 if there is none';
CREATE OR REPLACE FUNCTION acemq.schema_by_id(id integer) RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_by_id';
COMMENT ON FUNCTION acemq.schema_by_id(integer) IS 'the schema with that id; AQ001 if there is none';
CREATE OR REPLACE FUNCTION acemq.schema_versions(subject text) RETURNS SETOF acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'acemq_schema_versions';
COMMENT ON FUNCTION acemq.schema_versions(text) IS 'all versions of the subject, in ascending order';
CREATE OR REPLACE FUNCTION acemq.schema_import(id integer, subject text, format text, definition text,
                                    version integer DEFAULT NULL, registered_at timestamptz DEFAULT NULL)
    RETURNS acemq.schema_registry
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_import';
COMMENT ON FUNCTION acemq.schema_import(integer, text, text, text, integer, timestamptz) IS
    'adds a schema under a given id, or returns it if it is there; 23505 if something else is in its place';
-- Avro and compatibility levels, on top of the schema registry.  See docs/avro.md.

-- A table of its own, because the AceMQ libraries share the registry's.
CREATE TABLE acemq.schema_compatibility (
    subject varchar(255) COLLATE "C" PRIMARY KEY,
    level   text NOT NULL CHECK (level IN ('none', 'backward', 'forward', 'full',
                                           'backward_transitive', 'forward_transitive', 'full_transitive'))
);
SELECT pg_catalog.pg_extension_config_dump('acemq.schema_compatibility', '');

COMMENT ON TABLE acemq.schema_compatibility IS 'compatibility levels; a subject without a row has the level none';
COMMENT ON COLUMN acemq.schema_compatibility.subject IS 'a subject of the registry, which need not have a version yet';
COMMENT ON COLUMN acemq.schema_compatibility.level IS 'what schema_register() requires of a new definition';

CREATE OR REPLACE FUNCTION acemq._schema_registry_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_changed';
COMMENT ON FUNCTION acemq._schema_registry_changed() IS 'internal: invalidates the parsed schemas of all sessions';

-- For each row and ALWAYS, because logical replication fires no other trigger.  TRUNCATE invalidates by itself.
CREATE TRIGGER schema_registry_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.schema_registry
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.schema_registry ENABLE ALWAYS TRIGGER schema_registry_changed;

CREATE OR REPLACE FUNCTION acemq.avro_encode(subject text, value jsonb, version integer DEFAULT NULL) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_encode';
COMMENT ON FUNCTION acemq.avro_encode(text, jsonb, integer) IS
    'the value as Avro, framed with the id of that version of the subject, by default the latest';

CREATE OR REPLACE FUNCTION acemq.avro_decode(body bytea, subject text DEFAULT NULL, version integer DEFAULT NULL) RETURNS jsonb
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_avro_decode';
COMMENT ON FUNCTION acemq.avro_decode(bytea, text, integer) IS
    'the value of a framed Avro body; with a subject, resolved to that version of it, by default the latest';

CREATE OR REPLACE FUNCTION acemq.schema_check(subject text, definition text, level text DEFAULT NULL)
    RETURNS TABLE (version integer, path text, problem text)
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 1
    AS 'MODULE_PATHNAME', 'acemq_schema_check';
COMMENT ON FUNCTION acemq.schema_check(text, text, text) IS
    'why an Avro definition is invalid or incompatible at that level, by default the subject''s; no rows if it is neither';

CREATE OR REPLACE FUNCTION acemq.schema_set_compatibility(subject text, level text) RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_set_compatibility';
COMMENT ON FUNCTION acemq.schema_set_compatibility(text, text) IS
    'sets what schema_register() requires of new definitions of the subject';
ALTER TABLE acemq.claim_check ALTER payload DROP NOT NULL;
COMMENT ON TABLE acemq.claim_check IS 'payloads that messages refer to; removed by claim_check_delete() and claim_check_purge() only';
COMMENT ON COLUMN acemq.claim_check.key IS 'a random UUID, which the body of the message carries';
COMMENT ON COLUMN acemq.claim_check.payload IS 'byte by byte what was put in; null: it is a file in acemq.claim_check_directory';
COMMENT ON COLUMN acemq.claim_check.created_at IS 'when it was stored; claim_check_purge() goes by it';
CREATE OR REPLACE FUNCTION acemq.claim_check_put(payload bytea) RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_put';
COMMENT ON FUNCTION acemq.claim_check_put(bytea) IS
    'stores a payload in this transaction and returns the key, a random UUID';
CREATE OR REPLACE FUNCTION acemq.claim_check_get(key text) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_get';
COMMENT ON FUNCTION acemq.claim_check_get(text) IS
    'the payload under a key; null if it is not held';
CREATE OR REPLACE FUNCTION acemq.claim_check_delete(key text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_delete';
COMMENT ON FUNCTION acemq.claim_check_delete(text) IS
    'drops the payload under a key, whether or not a message refers to it; false if there is none';
CREATE OR REPLACE FUNCTION acemq.claim_check_encode(payload bytea, threshold integer DEFAULT 65536) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_encode';
COMMENT ON FUNCTION acemq.claim_check_encode(bytea, integer) IS
    'a payload as a framed body; one of that many bytes or more is stored in this transaction and only its key travels';
CREATE OR REPLACE FUNCTION acemq.claim_check_decode(body bytea) RETURNS bytea
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_decode';
COMMENT ON FUNCTION acemq.claim_check_decode(bytea) IS
    'the payload of a body that claim_check_encode() or an AceMQ library has made, or of one without a frame';
CREATE OR REPLACE FUNCTION acemq.claim_check_key(body bytea) RETURNS text
    LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_key';
COMMENT ON FUNCTION acemq.claim_check_key(bytea) IS
    'the key that a checked body carries; null for any other';
CREATE OR REPLACE FUNCTION acemq.claim_check_purge(older_than interval) RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_claim_check_purge';
COMMENT ON FUNCTION acemq.claim_check_purge(interval) IS
    'removes payloads older than that, but none that a waiting or retired message refers to; returns how many';
CREATE OR REPLACE FUNCTION acemq.partition(key text, partitions integer) RETURNS integer
    LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_partition';
COMMENT ON FUNCTION acemq.partition(text, integer) IS
    'which of so many partitions, counted from 0, a key belongs to; all AceMQ libraries agree where the number is a power of two';
CREATE OR REPLACE FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) RETURNS text
    LANGUAGE c IMMUTABLE STRICT PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_partitioned_routing_key';
COMMENT ON FUNCTION acemq.partitioned_routing_key(text, text, integer) IS
    'the base, a dot and the partition of the key: where to send what belongs to the key';
DROP FUNCTION acemq._declare_binding(text, text, text, jsonb, boolean);
COMMENT ON TABLE acemq.declaration IS 'exchanges, queues and bindings that the worker declares in the broker';
COMMENT ON COLUMN acemq.declaration.kind IS 'exchange, queue or binding';
COMMENT ON COLUMN acemq.declaration.name IS 'name in the broker; for a binding, derived from its definition';
COMMENT ON COLUMN acemq.declaration.definition IS 'the declared values';
COMMENT ON COLUMN acemq.declaration.revision IS 'changes with the definition';
COMMENT ON TABLE acemq.declaration_result IS 'the broker''s answers to declarations since the last connect';
COMMENT ON COLUMN acemq.declaration_result.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_result.error IS 'why it was refused; null: it was applied';
CREATE OR REPLACE VIEW acemq.topology AS
SELECT d.kind, d.name, d.definition,
       CASE WHEN r.revision IS NULL THEN 'pending' WHEN r.error IS NULL THEN 'applied' ELSE 'refused' END AS state,
       r.error
FROM acemq.declaration d LEFT JOIN acemq.declaration_result r ON r.revision = d.revision;
COMMENT ON VIEW acemq.topology IS 'declared exchanges, queues and bindings, and whether the broker has them';
COMMENT ON COLUMN acemq.topology.kind IS 'exchange, queue (streams too) or binding';
COMMENT ON COLUMN acemq.topology.name IS 'as undeclare() takes it';
COMMENT ON COLUMN acemq.topology.definition IS 'the declared values';
COMMENT ON COLUMN acemq.topology.state IS 'pending, applied or refused';
COMMENT ON COLUMN acemq.topology.error IS 'the broker''s reason for refusing it';
CREATE OR REPLACE FUNCTION acemq._declaration_changed() RETURNS trigger
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_declaration_changed';
COMMENT ON FUNCTION acemq._declaration_changed IS 'internal: tells the worker that this transaction changes declarations';
COMMENT ON TRIGGER declaration_changed ON acemq.declaration IS 'keeps the relay behind the declarations';
CREATE OR REPLACE FUNCTION acemq._declaration_repeated() RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_declaration_repeated';
COMMENT ON FUNCTION acemq._declaration_repeated IS 'internal: asks the worker to apply all declarations again';
CREATE OR REPLACE FUNCTION acemq._check_arguments(arguments jsonb) RETURNS void
LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'acemq_check_arguments';
COMMENT ON FUNCTION acemq._check_arguments IS 'internal: raises an error unless the value can be sent as AMQP arguments';
CREATE OR REPLACE FUNCTION acemq._check_broker_name(argument text, value text, may_be_empty boolean = false, max_bytes integer = 255)
RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument),
            HINT = 'Pass a name.';
    ELSIF value = '' AND NOT may_be_empty THEN
        RAISE invalid_parameter_value USING MESSAGE = format('argument "%s" must not be empty', argument),
            HINT = 'Pass a name.';
    ELSIF octet_length(convert_to(value, 'UTF8')) > max_bytes THEN
        RAISE string_data_right_truncation USING MESSAGE = format('argument "%s" is too long', argument),
            HINT = format('Use at most %s bytes of UTF-8.', max_bytes);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_broker_name IS 'internal: raises an error unless the value can be a name in the broker';
CREATE OR REPLACE FUNCTION acemq._check_choice(argument text, value text, VARIADIC choices text[])
RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF value IS NULL OR value <> ALL (choices) THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('unrecognized value for argument "%s": "%s"', argument, value),
                  HINT = format('Valid values: "%s".', array_to_string(choices, '", "'));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_choice IS 'internal: raises an error unless the value is one of the choices';
CREATE OR REPLACE FUNCTION acemq._declare(kind text, name text, definition jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._check_arguments(definition -> 'arguments');
    -- Repeating a declaration takes no row lock.  Compared as text, because 1 and 1.0 differ in AMQP.
    PERFORM FROM acemq.declaration d
    WHERE d.kind = _declare.kind AND d.name = _declare.name AND d.definition::text = _declare.definition::text;
    IF FOUND THEN
        PERFORM acemq._declaration_repeated();
    ELSE
        INSERT INTO acemq.declaration (kind, name, definition) VALUES (kind, name, definition)
        ON CONFLICT ON CONSTRAINT declaration_pkey
        DO UPDATE SET definition = excluded.definition, revision = excluded.revision;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._declare IS 'internal: adds or replaces a declaration';
CREATE OR REPLACE FUNCTION acemq.declare_exchange(name text, type text = 'topic', arguments jsonb = NULL, unroutable text = 'retry')
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    type := lower(coalesce(type, 'topic') COLLATE "C");
    unroutable := lower(coalesce(unroutable, 'retry') COLLATE "C");
    PERFORM acemq._check_broker_name('name', name), acemq._check_choice('unroutable', unroutable, 'retry', 'drop');
    -- Only the broker knows which types its plugins add.
    IF type LIKE 'x-%' THEN
        PERFORM acemq._check_broker_name('type', type);
    ELSE
        PERFORM acemq._check_choice('type', type, 'topic', 'direct', 'fanout', 'headers', 'x-...');
    END IF;
    PERFORM acemq._declare('exchange', name,
        jsonb_build_object('type', type, 'unroutable', unroutable, 'arguments', coalesce(arguments, '{}')));
END $$;
COMMENT ON FUNCTION acemq.declare_exchange IS 'declare a durable exchange when this transaction commits';
CREATE OR REPLACE FUNCTION acemq.declare_queue(name text, type text = 'quorum', dead_letter boolean = true, arguments jsonb = NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    type := lower(coalesce(type, 'quorum') COLLATE "C");
    dead_letter := coalesce(dead_letter, true);
    PERFORM acemq._check_broker_name('name', name, max_bytes => CASE WHEN dead_letter THEN 251 ELSE 255 END),
            acemq._check_choice('type', type, 'quorum', 'classic'), acemq._check_arguments(arguments);
    IF arguments ->> 'x-queue-type' <> type THEN
        RAISE invalid_parameter_value USING MESSAGE = '"x-queue-type" in argument "arguments" conflicts with argument "type"',
            HINT = 'Choose the type with argument "type", or call acemq.declare_stream().';
    END IF;
    arguments := coalesce(arguments, '{}') || jsonb_build_object('x-queue-type', type);
    IF dead_letter THEN
        IF arguments ?| '{x-dead-letter-exchange,x-dead-letter-routing-key}' THEN
            RAISE invalid_parameter_value USING MESSAGE = 'argument "arguments" conflicts with argument "dead_letter"',
                HINT = 'Pass dead_letter => false to use your own dead-letter exchange.';
        END IF;
        arguments := arguments
            || jsonb_build_object('x-dead-letter-exchange', 'acemq.dlx', 'x-dead-letter-routing-key', name || '.dlq');
    END IF;
    PERFORM acemq._declare('queue', name,
        jsonb_build_object('type', type, 'dead_letter', dead_letter, 'arguments', arguments));
END $$;
COMMENT ON FUNCTION acemq.declare_queue IS 'declare a durable queue and its dead-letter queue when this transaction commits';
CREATE OR REPLACE FUNCTION acemq.declare_stream(name text, max_age interval = NULL, max_bytes bigint = NULL, segment_bytes bigint = NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    seconds bigint;
BEGIN
    PERFORM acemq._check_broker_name('name', name);
    IF max_age NOT BETWEEN '1 second' AND '100 years' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "max_age" is out of range',
            HINT = 'Pass 1 second to 100 years, or NULL for no limit.';
    ELSIF max_bytes <= 0 OR segment_bytes <= 0 THEN
        RAISE invalid_parameter_value USING HINT = 'Pass NULL for the broker''s default.', MESSAGE =
            format('argument "%s" must be positive', CASE WHEN max_bytes <= 0 THEN 'max_bytes' ELSE 'segment_bytes' END);
    END IF;
    seconds := ceil(extract(epoch FROM max_age));
    PERFORM acemq._declare('queue', name, jsonb_build_object('type', 'stream', 'arguments', jsonb_strip_nulls(
        jsonb_build_object(
            'x-queue-type', 'stream', 'x-max-length-bytes', max_bytes, 'x-stream-max-segment-size-bytes', segment_bytes,
            -- The broker compares the text, so it has to be the one that the AceMQ libraries write.
            'x-max-age', CASE WHEN seconds % 86400 = 0 THEN seconds / 86400 || 'D'
                              WHEN seconds % 3600 = 0 THEN seconds / 3600 || 'h'
                              WHEN seconds % 60 = 0 THEN seconds / 60 || 'm'
                              ELSE seconds || 's' END))));
END $$;
COMMENT ON FUNCTION acemq.declare_stream IS 'declare a stream when this transaction commits';
CREATE OR REPLACE FUNCTION acemq._declare_binding(
    target text, source text, routing_key text, arguments jsonb, bound boolean, to_exchange boolean = false
) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    -- A stored key, so it must not depend on the server's keywords as quote_ident() does.
    name text := format(CASE WHEN to_exchange THEN '%s => %s (%s)' ELSE '%s -> %s (%s)' END,
                        replace(source, ' ', '  '), replace(target, ' ', '  '), routing_key);
    target_field constant text := CASE WHEN to_exchange THEN 'destination' ELSE 'queue' END;
BEGIN
    routing_key := coalesce(routing_key, '');
    arguments := coalesce(arguments, '{}');
    PERFORM acemq._check_broker_name(target_field, target),
            acemq._check_broker_name(CASE WHEN to_exchange THEN 'source' ELSE 'exchange' END, source),
            acemq._check_broker_name('routing_key', routing_key, may_be_empty => true);
    IF arguments <> '{}' THEN
        name := name || ' ' || left(encode(sha256(convert_to(arguments::text, 'UTF8')), 'hex'), 16);
    END IF;
    PERFORM acemq._declare('binding', name, jsonb_build_object(
        target_field, target, 'exchange', source, 'routing_key', routing_key, 'arguments', arguments, 'bound', bound));
END $$;
COMMENT ON FUNCTION acemq._declare_binding IS 'internal: records that a binding is to be added or removed';
CREATE OR REPLACE FUNCTION acemq.bind(queue text, exchange text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, true)';
COMMENT ON FUNCTION acemq.bind IS 'bind a queue to an exchange when this transaction commits';
CREATE OR REPLACE FUNCTION acemq.unbind(queue text, exchange text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, false)';
COMMENT ON FUNCTION acemq.unbind IS 'remove a binding, in the broker too, when this transaction commits';
CREATE OR REPLACE FUNCTION acemq.bind_exchange(destination text, source text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(destination, source, routing_key, arguments, true, to_exchange => true)';
COMMENT ON FUNCTION acemq.bind_exchange IS 'bind an exchange to another when this transaction commits';
CREATE OR REPLACE FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(destination, source, routing_key, arguments, false, to_exchange => true)';
COMMENT ON FUNCTION acemq.unbind_exchange IS 'remove a binding between exchanges, in the broker too, when this transaction commits';
CREATE OR REPLACE FUNCTION acemq.undeclare(kind text, name text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    kind := lower(kind COLLATE "C");
    PERFORM acemq._check_choice('kind', kind, 'exchange', 'queue', 'stream', 'binding'),
            acemq._check_broker_name('name', name, max_bytes => 2000);
    kind := replace(kind, 'stream', 'queue');
    -- An unbind that is still pending stays, because the broker keeps the queue and the exchange.
    DELETE FROM acemq.declaration d
    WHERE d.kind = undeclare.kind AND d.name = undeclare.name
       OR d.definition @> jsonb_build_object(undeclare.kind, undeclare.name, 'bound', true)
       OR undeclare.kind = 'exchange' AND d.definition @> jsonb_build_object('destination', undeclare.name, 'bound', true);
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.undeclare IS 'forget a declaration and its bindings; nothing is deleted in the broker';
CREATE OR REPLACE FUNCTION acemq.topology_wait(timeout interval = '10 s') RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_topology_wait';
COMMENT ON FUNCTION acemq.topology_wait IS 'apply every committed declaration again and wait for the result';
COMMENT ON TYPE acemq.message IS 'a message received from the broker';
COMMENT ON COLUMN acemq.message.id IS 'property message-id, else x-acemq-id, else null';
COMMENT ON COLUMN acemq.message.type IS 'x-acemq-type, else property type, else the routing key, else "message"';
COMMENT ON COLUMN acemq.message.version IS 'x-acemq-version, else 1';
COMMENT ON COLUMN acemq.message.correlation_id IS 'x-acemq-correlation, else property correlation-id, else the id';
COMMENT ON COLUMN acemq.message.causation_id IS 'x-acemq-causation: the id of the message that caused this one';
COMMENT ON COLUMN acemq.message.attempt IS 'which attempt this is, from 1';
COMMENT ON COLUMN acemq.message.first_seen IS 'x-acemq-first-seen, else property timestamp, else the time of receipt';
COMMENT ON COLUMN acemq.message.origin IS 'x-acemq-origin, else property app-id';
COMMENT ON COLUMN acemq.message.exchange IS 'the exchange that the message was first published to';
COMMENT ON COLUMN acemq.message.routing_key IS 'the routing key that the message was first published with';
COMMENT ON COLUMN acemq.message.queue IS 'the queue or stream that the message was read from';
COMMENT ON COLUMN acemq.message.redelivered IS 'the broker has delivered this message before; unrelated to attempt';
COMMENT ON COLUMN acemq.message.content_type IS 'property content-type';
COMMENT ON COLUMN acemq.message.reply_to IS 'acemq-reply-to, else property reply-to';
COMMENT ON COLUMN acemq.message.error IS 'x-acemq-error: why the message was dead-lettered or parked';
COMMENT ON COLUMN acemq.message.stream_offset IS 'the position in a stream; null for a queue';
COMMENT ON COLUMN acemq.message.headers IS 'the application''s headers: all that do not begin with x-acemq-, and x-acemq-claim';
COMMENT ON COLUMN acemq.message.properties IS 'the AMQP basic properties that are set, and the route of a pipeline';
COMMENT ON COLUMN acemq.message.body IS 'the bytes of the message, after redeeming a claim check';
COMMENT ON COLUMN acemq.message.payload IS 'the body as JSON, decompressed and converted from its charset; null unless the content is JSON';
COMMENT ON TYPE acemq.ack IS 'a handler''s decision; made by accept(), retry(), reject() and park()';
COMMENT ON COLUMN acemq.ack.kind IS 'accept, retry, reject or park';
COMMENT ON COLUMN acemq.ack.reason IS 'why the message was not accepted';
CREATE OR REPLACE FUNCTION acemq.accept() RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('accept', NULL)::acemq.ack;
COMMENT ON FUNCTION acemq.accept() IS 'for a handler to return: commit the work and acknowledge the message';
CREATE OR REPLACE FUNCTION acemq.retry(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('retry', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.retry(text) IS 'for a handler to return: roll back and follow the retry policy';
CREATE OR REPLACE FUNCTION acemq.reject(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('reject', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.reject(text) IS 'for a handler to return: roll back and dead-letter the message now';
CREATE OR REPLACE FUNCTION acemq.park(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('park', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.park(text) IS 'for a handler to return: roll back and move the message to the parked queue';
CREATE OR REPLACE FUNCTION acemq.make_message(
    payload jsonb, id text DEFAULT gen_random_uuid()::text, type text DEFAULT NULL, version integer DEFAULT 1,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, attempt integer DEFAULT 1,
    first_seen timestamptz DEFAULT clock_timestamp(), origin text DEFAULT NULL, exchange text DEFAULT '',
    routing_key text DEFAULT '', queue text DEFAULT NULL, redelivered boolean DEFAULT false,
    content_type text DEFAULT 'application/json', reply_to text DEFAULT NULL, error text DEFAULT NULL,
    stream_offset bigint DEFAULT NULL, headers jsonb DEFAULT NULL, properties jsonb DEFAULT NULL,
    body bytea DEFAULT NULL
) RETURNS acemq.message
    LANGUAGE sql STABLE PARALLEL SAFE
    RETURN ROW(id, coalesce(type, nullif(routing_key, ''), 'message'), version, coalesce(correlation_id, id),
               causation_id, attempt, first_seen, origin, exchange, routing_key, queue, redelivered, content_type,
               reply_to, error, stream_offset, coalesce(headers, '{}'), coalesce(properties, '{}'),
               coalesce(body, convert_to(payload::text, 'UTF8'), ''), payload)::acemq.message;
COMMENT ON FUNCTION acemq.make_message IS 'builds a message, to call a handler in a test without a broker';
ALTER TABLE acemq.consumer ADD takes_body boolean NOT NULL DEFAULT false;
COMMENT ON TABLE acemq.consumer IS 'the definitions of the consumers; the view acemq.consumers adds their state';
COMMENT ON COLUMN acemq.consumer.name IS 'the name of the consumer';
COMMENT ON COLUMN acemq.consumer.id IS 'tells the consumer from an earlier one of the same name';
COMMENT ON COLUMN acemq.consumer.queue IS 'the queue or stream to read';
COMMENT ON COLUMN acemq.consumer.handler IS 'the schema-qualified name of the function';
COMMENT ON COLUMN acemq.consumer.takes_message IS 'whether the handler takes acemq.message';
COMMENT ON COLUMN acemq.consumer.takes_body IS 'whether the handler takes bytea; with neither, it takes jsonb';
COMMENT ON COLUMN acemq.consumer.run_as IS 'the role that the handler process connects as';
COMMENT ON COLUMN acemq.consumer.paused IS 'set by consumer_pause(), cleared by consumer_resume()';
COMMENT ON COLUMN acemq.consumer.concurrency IS 'how many handlers may run at once';
COMMENT ON COLUMN acemq.consumer.prefetch IS 'unacknowledged deliveries per subscription';
COMMENT ON COLUMN acemq.consumer.max_attempts IS 'attempts per message, including the first';
COMMENT ON COLUMN acemq.consumer.retry_delay IS 'the wait before the second attempt';
COMMENT ON COLUMN acemq.consumer.retry_backoff IS 'the factor by which each further wait grows';
COMMENT ON COLUMN acemq.consumer.retry_delay_max IS 'the wait does not grow beyond this';
COMMENT ON COLUMN acemq.consumer.give_up_after IS 'a message of this age is not retried; null: no limit';
COMMENT ON COLUMN acemq.consumer.timeout IS 'a handler that runs longer is canceled';
COMMENT ON COLUMN acemq.consumer.idempotency_key IS 'the selector by which duplicates are recognized, or none';
COMMENT ON COLUMN acemq.consumer.idempotency_scope IS 'the prefix of the keys in acemq.idempotency';
COMMENT ON COLUMN acemq.consumer.ordered_by IS 'the selector whose equal values are handled in queue order; null: none';
COMMENT ON COLUMN acemq.consumer.log IS 'whether each delivery is logged';
COMMENT ON COLUMN acemq.consumer.mode IS 'handle, serve (a responder) or step (of a routing slip)';
COMMENT ON COLUMN acemq.consumer.pipeline IS 'mode step: the pipeline that the step belongs to';
COMMENT ON COLUMN acemq.consumer.slip_form IS 'mode step: route or slip converts to that form; null keeps the form';
COMMENT ON COLUMN acemq.consumer.stream_offset IS 'where a stream reader without a position starts; null for a queue';
COMMENT ON COLUMN acemq.consumer.on_error IS 'what a stream reader does after the last attempt: stop, skip or dead_letter';
CREATE OR REPLACE FUNCTION acemq._may_become(caller name, role name) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    -- PostgreSQL 16 separates the right to SET ROLE from membership.
    SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = caller AND rolsuper)
        OR EXISTS (SELECT FROM pg_roles r WHERE r.rolname = role AND pg_has_role(caller, r.oid,
                       CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END))
$$;
COMMENT ON FUNCTION acemq._may_become IS 'internal: whether the caller may SET ROLE to the role; a superuser always may';
CREATE OR REPLACE FUNCTION acemq._consumer_require(valid boolean, argument text, value anyelement, hint text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF valid THEN
        RETURN;
    ELSIF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument), HINT = hint;
    END IF;
    RAISE invalid_parameter_value USING
        MESSAGE = format('invalid value for argument "%s": "%s"', argument, left(value::text, 300)), HINT = hint;
END
$$;
COMMENT ON FUNCTION acemq._consumer_require IS 'internal: raises the error for an invalid argument';
CREATE OR REPLACE FUNCTION acemq._consumer_check_options(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    -- A blank around a name, or a JSONPath, would silently select nothing.
    part constant text := E'(id|correlation_id|routing_key|header:[^\\s,][^,]*|payload:(?!\\s|\\$\\.)[^.,]+(\\.[^.,]+)*'
        '|property:(content_type|content_encoding|delivery_mode|priority|correlation_id|reply_to|expiration|message_id'
        '|timestamp|type|user_id|app_id|cluster_id|route|route_position|route_id))(?<!\\s)';
    selector constant text := format('^%1$s(, *%1$s)*$', part);
    selectors constant text := 'Use id, correlation_id, routing_key, header:NAME, payload:a.b, property:NAME (as in '
        'acemq.message.properties), several of them separated by commas, or none.';
    -- A stored selector may have a comma inside a name.
    stored constant acemq.consumer := (SELECT t FROM acemq.consumer t WHERE t.name = c.name);
    is_stream constant boolean := c.stream_offset IS NOT NULL;
    broken record;
BEGIN
    SELECT * INTO broken
    FROM (VALUES
        ('name', c.name, octet_length(c.name) BETWEEN 1 AND 127, 'Use a name of 1 to 127 bytes.'),
        ('queue', c.queue, octet_length(convert_to(c.queue, 'UTF8')) BETWEEN 1 AND 248,
         'Use a name of 1 to 248 bytes, which leaves room for ".parked".'),
        ('concurrency', c.concurrency::text, c.concurrency BETWEEN 1 AND 64, 'Use a number from 1 to 64.'),
        ('prefetch', c.prefetch::text, c.prefetch BETWEEN 1 AND 10000, 'Use a number from 1 to 10000.'),
        ('max_attempts', c.max_attempts::text, c.max_attempts >= 1, 'Use 1 or more; the first attempt counts.'),
        ('retry_delay', c.retry_delay::text, c.retry_delay BETWEEN '0' AND '1 year', 'Use 0 to 1 year.'),
        ('retry_backoff', c.retry_backoff::text, c.retry_backoff BETWEEN 1 AND 1000,
         'Use a factor from 1 (a fixed delay) to 1000.'),
        ('retry_delay_max', c.retry_delay_max::text, c.retry_delay_max BETWEEN c.retry_delay AND '1 year',
         'Use at least retry_delay and at most 1 year.'),
        ('give_up_after', c.give_up_after::text, coalesce(c.give_up_after, '0') BETWEEN '0' AND '100 years',
         'Use up to 100 years, or 0 for no limit.'),
        ('timeout', c.timeout::text, c.timeout BETWEEN '1 ms' AND '1 day', 'Use 1 ms to 1 day.'),
        ('idempotency_key', c.idempotency_key, c.idempotency_key IN ('none', stored.idempotency_key)
             OR c.idempotency_key ~ selector AND octet_length(convert_to(c.idempotency_key, 'UTF8')) <= 255, selectors),
        ('idempotency_scope', c.idempotency_scope, octet_length(c.idempotency_scope) <= 127, 'Use at most 127 bytes.'),
        ('ordered_by', c.ordered_by, c.ordered_by IS NULL OR c.ordered_by = stored.ordered_by
             OR c.ordered_by ~ selector AND octet_length(convert_to(c.ordered_by, 'UTF8')) <= 255, selectors),
        ('mode', c.mode, c.mode IN ('handle', 'serve', 'step') OR c.mode = 'saga' AND c.handler = 'acemq._saga_handle',
         'Use handle, serve or step.'),
        ('pipeline', c.pipeline, c.pipeline IS NULL OR c.mode = 'step', 'A pipeline needs mode => ''step''.'),
        ('pipeline', c.pipeline, coalesce(octet_length(convert_to(c.pipeline, 'UTF8')) <= 255, true),
         'Use at most 255 bytes.'),
        ('slip_form', c.slip_form, c.slip_form IS NULL OR c.mode = 'step'
             AND (c.slip_form = 'slip' OR c.slip_form = 'route' AND c.pipeline IS NOT NULL),
         'With mode => ''step'', use slip, or route together with a pipeline.'),
        ('on_error', c.on_error, is_stream OR c.on_error IS NULL, 'Only a stream reader has it: give stream_offset.'),
        ('on_error', c.on_error, NOT is_stream OR c.on_error IN ('stop', 'skip', 'dead_letter'),
         'Use stop, skip or dead_letter.'),
        ('concurrency', c.concurrency::text, NOT is_stream OR c.concurrency = 1,
         'A stream reader handles one message at a time.'),
        ('ordered_by', c.ordered_by, NOT is_stream OR c.ordered_by IS NULL, 'A stream is always read in order.')
    ) AS rule (argument, value, valid, hint)
    WHERE valid IS NOT TRUE LIMIT 1;
    PERFORM acemq._consumer_require(NOT FOUND, broken.argument, broken.value, broken.hint);
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_options IS 'internal: checks the range and combination of a consumer''s options';
CREATE OR REPLACE FUNCTION acemq._consumer_check_waits(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    wait float8 := greatest(extract(epoch FROM c.retry_delay), 0.001);
    total float8 := 0;
BEGIN
    IF c.ordered_by IS NULL AND c.stream_offset IS NULL THEN
        RETURN;
    END IF;
    FOR attempt IN 2 .. c.max_attempts LOOP
        total := total + wait;
        IF total > 600 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'retry delays add up to more than 10 minutes',
                DETAIL = 'An ordered consumer or stream reader holds the message unacknowledged while it waits.',
                HINT = format('Lower max_attempts to %s, or shorten retry_delay or retry_delay_max.', attempt - 1);
        END IF;
        wait := greatest(least(wait * c.retry_backoff, extract(epoch FROM c.retry_delay_max)), wait);
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_waits IS 'internal: limits how long a message may be retried in place';
CREATE OR REPLACE FUNCTION acemq._consumer_check_role(caller name, run_as name) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    can_login constant boolean := (SELECT rolcanlogin FROM pg_roles WHERE rolname = run_as);
BEGIN
    IF can_login IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('role "%s" does not exist', run_as),
            HINT = 'Give the name of a role in argument "run_as".';
    ELSIF NOT acemq._may_become(caller, run_as) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied to run a consumer as role "%s"', run_as),
            HINT = 'You must be able to SET ROLE to the role in argument "run_as".';
    ELSIF NOT can_login THEN
        RAISE invalid_parameter_value USING MESSAGE = format('role "%s" cannot log in', run_as),
            DETAIL = 'A handler process connects as the consumer''s role.',
            HINT = format('Give another role in argument "run_as", or run ALTER ROLE %I LOGIN; it needs no password.',
                          run_as);
    ELSIF NOT has_database_privilege(run_as, current_database(), 'CONNECT') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not connect to this database', run_as),
            HINT = format('Run GRANT CONNECT ON DATABASE %I TO %I.', current_database(), run_as);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_role IS 'internal: checks that the caller may run a consumer as the role';
CREATE OR REPLACE FUNCTION acemq._consumer_checked(caller name, c acemq.consumer, handler regproc) RETURNS acemq.consumer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
    results constant regtype[] := CASE c.mode WHEN 'serve' THEN '{jsonb,json,bytea}'
                                              WHEN 'step' THEN '{jsonb,json,bytea,void}' ELSE '{void,acemq.ack}' END;
BEGIN
    SELECT p.oid, prokind, pronargs, proargtypes[0] AS argument, prorettype, proretset, proname, nspname INTO f
    FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE p.oid = handler;
    PERFORM acemq._consumer_require(f.nspname !~ '^pg_temp_', 'handler', handler, 'Name a function that is not temporary.');
    c.handler := format('%I.%I', f.nspname, f.proname);
    c.takes_message := f.argument = 'acemq.message'::regtype;
    c.takes_body := f.argument = 'bytea'::regtype;

    PERFORM acemq._consumer_check_options(c);
    PERFORM acemq._consumer_check_waits(c);
    PERFORM acemq._consumer_check_role(caller, c.run_as);

    IF f.prokind <> 'f' OR f.pronargs <> 1 OR NOT (c.takes_message OR c.takes_body OR f.argument = 'jsonb'::regtype)
       OR f.proretset OR f.prorettype <> ALL (results::oid[]) THEN
        RAISE invalid_function_definition USING MESSAGE = format('%s cannot be a handler', f.oid::regprocedure),
            HINT = format('In mode %s, a handler is a function that takes acemq.message, jsonb or bytea and returns %s.',
                          c.mode, array_to_string(results, ' or '));
    ELSIF NOT (has_function_privilege(c.run_as, f.oid, 'EXECUTE') AND has_schema_privilege(c.run_as, f.nspname, 'USAGE')) THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('role "%s" may not execute function %s', c.run_as, f.oid::regprocedure),
            HINT = 'Grant it EXECUTE on the function and USAGE on the function''s schema.';
    END IF;
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_checked IS 'internal: checks a consumer''s definition and returns it with its handler';
DROP FUNCTION acemq._consumer_create, acemq._consumer_alter;
CREATE OR REPLACE FUNCTION acemq._consumer_for_update(caller name, name text, or_operator boolean = false) RETURNS acemq.consumer
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer;
BEGIN
    PERFORM acemq._consumer_require(name IS NOT NULL, 'name', name, 'Give the name of a consumer.');
    SELECT * INTO c FROM acemq.consumer t WHERE t.name = name FOR UPDATE;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('consumer "%s" does not exist', name),
            HINT = 'The view acemq.consumers lists the consumers.';
    ELSIF NOT (acemq._may_become(caller, c.run_as)
               OR or_operator AND has_function_privilege(caller, 'acemq.relay_pause'::regproc, 'EXECUTE')) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for consumer "%s"', name),
            HINT = format('You must be able to SET ROLE to "%s", the role that it runs as.', c.run_as);
    END IF;
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_for_update IS 'internal: locks and returns a consumer that the caller may change';
CREATE OR REPLACE FUNCTION acemq._consumer_with_options(c acemq.consumer, options jsonb) RETURNS acemq.consumer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    c := jsonb_populate_record(c, options);
    IF NOT options ? 'retry_delay_max' THEN
        c.retry_delay_max := greatest(c.retry_delay_max, c.retry_delay);
    END IF;
    c.give_up_after := nullif(c.give_up_after, '0');
    c.ordered_by := nullif(c.ordered_by, 'none');
    c.mode := lower(c.mode COLLATE "C");
    c.pipeline := nullif(c.pipeline, '');
    c.slip_form := nullif(lower(c.slip_form COLLATE "C"), '');
    c.on_error := lower(c.on_error COLLATE "C");
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_with_options IS 'internal: a consumer with these options, as they are stored';
CREATE OR REPLACE FUNCTION acemq._consumer_create(caller name, name text, queue text, handler regproc, options jsonb = '{}')
RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer := jsonb_populate_record(NULL::acemq.consumer, jsonb_build_object(
        'name', name, 'id', gen_random_uuid(), 'queue', queue, 'paused', false,
        'concurrency', 1, 'prefetch', 100, 'max_attempts', 1, 'retry_delay', '1 s', 'retry_backoff', 2,
        'retry_delay_max', '5 min', 'timeout', '30 s', 'idempotency_key', 'id', 'idempotency_scope', name,
        'run_as', caller, 'log', false, 'mode', 'handle'));
    existing acemq.consumer;
    stream_offset constant text := options ->> 'stream_offset';
    is_stream constant boolean :=
        (SELECT d.definition ->> 'type' = 'stream' FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = queue);
BEGIN
    c.retry_delay := greatest(least(c.retry_delay, (options ->> 'retry_delay_max')::interval), '0');
    IF stream_offset IS NOT NULL THEN
        c.stream_offset := acemq._stream_offset(stream_offset);
        c.idempotency_key := 'none';
        c.on_error := 'stop';
    END IF;
    c := acemq._consumer_checked(caller, acemq._consumer_with_options(c, options - 'stream_offset'), handler);

    -- Read as a queue, a stream would keep no position and grow by every retry.
    PERFORM acemq._consumer_require(coalesce(is_stream = (stream_offset IS NOT NULL), true), 'stream_offset', stream_offset,
        CASE WHEN is_stream THEN 'The queue is declared as a stream: say where to start, such as ''first'' or ''next''.'
             ELSE 'The queue is not declared as a stream.' END);

    INSERT INTO acemq.consumer SELECT c.* ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        -- The same definition again changes nothing, so that a migration can be rerun.
        SELECT * INTO existing FROM acemq.consumer t WHERE t.name = name;
        c.id := existing.id;
        c.paused := existing.paused;
        IF acemq._stream_start(c.stream_offset) = acemq._stream_start(existing.stream_offset) THEN
            c.stream_offset := existing.stream_offset;  -- it may be written in another time zone
        END IF;
        IF c IS DISTINCT FROM existing THEN
            RAISE duplicate_object USING MESSAGE = format('consumer "%s" already exists with another definition', name),
                HINT = 'Change it with acemq.consumer_alter().';
        END IF;
    ELSIF (SELECT count(*) FROM acemq.consumer) > 256 THEN
        RAISE program_limit_exceeded USING MESSAGE = 'a database can have at most 256 consumers',
            HINT = 'Bind several routing keys to one queue, and let its handler tell them apart.';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_create IS 'internal: consumer_create() on behalf of the caller';
CREATE OR REPLACE FUNCTION acemq.consumer_create(
    name text, queue text, handler regproc,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_create IS
    'has a function handle the messages of a queue, from the commit on; an option that is null gets its default';
CREATE OR REPLACE FUNCTION acemq._consumer_alter(caller name, name text, handler regproc, options jsonb) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    stored constant acemq.consumer := acemq._consumer_for_update(caller, name);
    c acemq.consumer := acemq._consumer_with_options(stored, options);
    assignments text;
BEGIN
    PERFORM acemq._consumer_require(c.stream_offset IS NOT DISTINCT FROM stored.stream_offset, 'stream_offset',
                                    c.stream_offset, 'Move a stream reader with acemq.consumer_seek().');
    IF handler IS NULL THEN
        handler := (c.handler || CASE WHEN c.takes_message THEN '(acemq.message)' WHEN c.takes_body THEN '(bytea)'
                                      ELSE '(jsonb)' END)::regprocedure;
    END IF;
    c := acemq._consumer_checked(caller, c, handler);

    -- Assigning "paused" would resume a stream reader that has stopped at an error.
    SELECT string_agg(format('%1$I = ($1).%1$I', key), ', ') INTO assignments FROM jsonb_each(to_jsonb(c) - 'paused');
    EXECUTE format('UPDATE acemq.consumer SET %s WHERE name = ($1).name', assignments) USING c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_alter IS 'internal: consumer_alter() on behalf of the caller';
CREATE OR REPLACE FUNCTION acemq.consumer_alter(
    name text, handler regproc = NULL,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_alter IS 'changes the handler or options of a consumer; what is null stays as it is';
CREATE OR REPLACE FUNCTION acemq._consumer_pause(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = true WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_pause IS 'internal: consumer_pause() on behalf of the caller';
CREATE OR REPLACE FUNCTION acemq.consumer_pause(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_pause IS 'stops a consumer until it is resumed; its messages stay in the queue';
CREATE OR REPLACE FUNCTION acemq._consumer_resume(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = false WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_resume IS 'internal: consumer_resume() on behalf of the caller';
CREATE OR REPLACE FUNCTION acemq.consumer_resume(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_resume IS 'resumes a paused consumer, or a stream reader that has stopped at an error';
CREATE OR REPLACE FUNCTION acemq._consumer_drop(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name);
    DELETE FROM acemq.consumer WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_drop IS 'internal: consumer_drop() on behalf of the caller';
CREATE OR REPLACE FUNCTION acemq.consumer_drop(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_drop IS 'removes a consumer; its queues and their messages stay';
COMMENT ON TABLE acemq.consumer_position IS 'how far each stream reader has got; written in the handler''s transaction';
COMMENT ON COLUMN acemq.consumer_position.consumer IS 'the id in acemq.consumer';
COMMENT ON COLUMN acemq.consumer_position.epoch IS 'changed by a seek, so that messages read before it cannot commit';
COMMENT ON COLUMN acemq.consumer_position.handled IS 'the offset of the last message handled; null: none yet';
COMMENT ON COLUMN acemq.consumer_position.fingerprint IS
    'a hash of that message, or of the first one until it is handled, to notice a stream that was replaced';
COMMENT ON COLUMN acemq.consumer_position.start IS
    'where to begin while nothing is handled: first, last, next, an offset, or @ and seconds since 1970';
COMMENT ON COLUMN acemq.consumer_position.error IS 'the failure at which the reader has stopped; null: none';
CREATE OR REPLACE FUNCTION acemq._stream_offset(given text) RETURNS text
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    result text := lower(btrim(given, E' \t\r\n') COLLATE "C");
BEGIN
    IF result ~ '^(first|last|next|[0-9]{1,18})$' THEN
        RETURN result;
    END IF;
    BEGIN
        result := CASE WHEN given::timestamptz BETWEEN 'epoch' AND '9999-01-01'
                       THEN to_jsonb(given::timestamptz) #>> '{}' END;
    EXCEPTION WHEN data_exception THEN
        result := NULL;
    END;
    PERFORM acemq._consumer_require(result IS NOT NULL, 'stream_offset', given,
                                    'Use first, last, next, an offset such as 4211, or a timestamp from 1970 on.');
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._stream_offset IS 'internal: checks a stream_offset and makes it independent of the session';
CREATE OR REPLACE FUNCTION acemq._stream_start(stream_offset text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN stream_offset LIKE '%:%' THEN '@' || floor(extract(epoch FROM stream_offset::timestamptz))
                ELSE stream_offset END
$$;
COMMENT ON FUNCTION acemq._stream_start IS 'internal: a checked stream_offset as acemq.consumer_position.start';
CREATE OR REPLACE FUNCTION acemq._stream_reader_changed() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF TG_OP = 'DELETE' THEN
        DELETE FROM acemq.consumer_position WHERE consumer = OLD.id;
        RETURN OLD;
    ELSIF TG_OP = 'INSERT' AND NEW.stream_offset IS NOT NULL THEN
        NEW.stream_offset := acemq._stream_offset(NEW.stream_offset);
    ELSIF TG_OP = 'UPDATE' AND NOT NEW.paused THEN
        UPDATE acemq.consumer_position SET error = NULL WHERE consumer = NEW.id AND error IS NOT NULL;
    END IF;
    RETURN NEW;
END
$$;
COMMENT ON FUNCTION acemq._stream_reader_changed IS 'internal: the trigger stream_reader of acemq.consumer';
COMMENT ON TRIGGER stream_reader ON acemq.consumer IS
    'checks stream_offset, lets a resumed reader try again, and removes the position of a dropped one';
CREATE OR REPLACE FUNCTION acemq._consumer_seek(caller name, name text, stream_offset text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name);
BEGIN
    IF c.stream_offset IS NULL THEN
        RAISE wrong_object_type USING MESSAGE = format('consumer "%s" is not a stream reader', name),
            HINT = 'Only a consumer that was created with stream_offset can seek.';
    END IF;
    INSERT INTO acemq.consumer_position AS p (consumer, start)
    VALUES (c.id, acemq._stream_start(acemq._stream_offset(stream_offset)))
    ON CONFLICT (consumer) DO UPDATE
    SET epoch = p.epoch + 1, handled = NULL, fingerprint = NULL, start = excluded.start, error = NULL;
END
$$;
COMMENT ON FUNCTION acemq._consumer_seek IS 'internal: consumer_seek() on behalf of the caller';
CREATE OR REPLACE FUNCTION acemq.consumer_seek(name text, stream_offset text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_seek IS 'moves a stream reader to first, last, next, an offset or a timestamp';
CREATE OR REPLACE FUNCTION acemq._consumers_changed() RETURNS trigger
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_consumers_changed';
COMMENT ON FUNCTION acemq._consumers_changed IS 'internal: has the receiver read the consumers again after the commit';
COMMENT ON TRIGGER wake_receiver ON acemq.consumer IS 'makes a change take effect at commit';
COMMENT ON TRIGGER wake_receiver ON acemq.consumer_position IS 'makes a seek take effect at commit';
CREATE OR REPLACE FUNCTION acemq._consumer_stats() RETURNS TABLE (
    id uuid, state text, problem text, last_error text, last_error_at timestamptz, in_flight bigint, acked bigint,
    duplicates bigint, unkeyed bigint, retried bigint, rejected bigint, dead_lettered bigint, parked bigint,
    skipped bigint, answered bigint, unanswerable bigint)
    LANGUAGE c VOLATILE PARALLEL RESTRICTED ROWS 10 AS 'MODULE_PATHNAME', 'acemq_consumer_stats';
COMMENT ON FUNCTION acemq._consumer_stats IS 'internal: the state and counters of the consumers, from shared memory';
CREATE OR REPLACE VIEW acemq.consumers AS
SELECT c.name, c.queue, c.handler, c.concurrency, c.prefetch, c.max_attempts, c.retry_delay, c.retry_backoff,
       c.retry_delay_max, c.give_up_after, c.timeout, c.idempotency_key, c.idempotency_scope, c.ordered_by, c.run_as,
       c.log, c.mode, c.pipeline, c.slip_form, c.stream_offset, c.on_error,
       coalesce(s.state, CASE WHEN c.paused THEN 'paused' ELSE 'waiting' END) AS state,
       CASE WHEN s.id IS NULL AND NOT c.paused THEN 'no worker has started it; if this lasts, see acemq.doctor()'
            ELSE s.problem END AS problem,
       coalesce(s.in_flight, 0) AS in_flight,
       coalesce(s.acked, 0) AS acked,
       coalesce(s.duplicates, 0) AS duplicates,
       coalesce(s.unkeyed, 0) AS unkeyed,
       coalesce(s.retried, 0) AS retried,
       coalesce(s.rejected, 0) AS rejected,
       coalesce(s.dead_lettered, 0) AS dead_lettered,
       coalesce(s.parked, 0) AS parked,
       coalesce(s.skipped, 0) AS skipped,
       coalesce(s.answered, 0) AS answered,
       coalesce(s.unanswerable, 0) AS unanswerable,
       p.handled AS stream_position, s.last_error, s.last_error_at
FROM acemq.consumer c
LEFT JOIN acemq._consumer_stats() s ON s.id = c.id
LEFT JOIN acemq.consumer_position p ON p.consumer = c.id;
COMMENT ON VIEW acemq.consumers IS 'the consumers: their options, their state, and counters since the server''s start';
COMMENT ON COLUMN acemq.consumers.state IS 'consuming, paused, waiting, or stopped by a problem of its own';
COMMENT ON COLUMN acemq.consumers.problem IS 'why it is waiting or stopped, or cannot acknowledge';
COMMENT ON COLUMN acemq.consumers.in_flight IS 'messages delivered and not yet acknowledged';
COMMENT ON COLUMN acemq.consumers.acked IS 'messages that the handler accepted';
COMMENT ON COLUMN acemq.consumers.duplicates IS 'messages that had taken effect already';
COMMENT ON COLUMN acemq.consumers.unkeyed IS 'messages handled without an idempotency key';
COMMENT ON COLUMN acemq.consumers.retried IS 'failed attempts that were followed by another';
COMMENT ON COLUMN acemq.consumers.rejected IS 'messages rejected into the dead-letter queue';
COMMENT ON COLUMN acemq.consumers.dead_lettered IS 'messages dead-lettered after their last attempt';
COMMENT ON COLUMN acemq.consumers.parked IS 'messages moved to the parked queue';
COMMENT ON COLUMN acemq.consumers.skipped IS 'failed messages that a stream reader skipped';
COMMENT ON COLUMN acemq.consumers.answered IS 'requests that a responder answered';
COMMENT ON COLUMN acemq.consumers.unanswerable IS 'requests without a reply address';
COMMENT ON COLUMN acemq.consumers.stream_position IS 'the offset of the last message that a stream reader handled';
COMMENT ON COLUMN acemq.consumers.last_error IS 'the latest failure';
COMMENT ON COLUMN acemq.consumers.last_error_at IS 'when it happened';
CREATE OR REPLACE FUNCTION acemq.request(
    exchange text, routing_key text, payload jsonb,
    timeout interval DEFAULT '30 s', type text DEFAULT NULL, headers jsonb DEFAULT NULL)
RETURNS jsonb
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_request';
COMMENT ON FUNCTION acemq.request IS
    'sends a JSON request at once and waits for its reply; a rollback does not recall it';
CREATE OR REPLACE FUNCTION acemq.request_bytes(
    exchange text, routing_key text, body bytea, content_type text DEFAULT NULL,
    timeout interval DEFAULT '30 s', type text DEFAULT NULL, headers jsonb DEFAULT NULL)
RETURNS acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_request_bytes';
COMMENT ON FUNCTION acemq.request_bytes IS
    'sends a request of any content type at once and returns the whole reply';
CREATE OR REPLACE FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_queue_info';
COMMENT ON FUNCTION acemq.queue_info IS
    'asks the broker how many ready messages and how many consumers a queue has';
CREATE OR REPLACE FUNCTION acemq.peek(queue text, max_messages integer DEFAULT 10)
RETURNS SETOF acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_peek';
COMMENT ON FUNCTION acemq.peek IS
    'returns the first messages of a classic queue and leaves them in place';
CREATE OR REPLACE FUNCTION acemq.replay(
    queue text, exchange text DEFAULT NULL, routing_key text DEFAULT NULL,
    error_like text DEFAULT NULL, filter regproc DEFAULT NULL,
    max_messages bigint DEFAULT NULL, deadline interval DEFAULT NULL,
    restart boolean DEFAULT true, dry_run boolean DEFAULT false,
    OUT moved bigint, OUT skipped bigint, OUT reason text)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_replay';
COMMENT ON FUNCTION acemq.replay IS
    'moves dead-lettered or parked messages back to their queue, or elsewhere; a rollback does not undo it';
CREATE OR REPLACE FUNCTION acemq._check_step(valid boolean, step text, problem text, hint text) RETURNS void
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF valid IS NOT TRUE THEN
        RAISE invalid_parameter_value
            USING MESSAGE = concat_ws(': ', 'invalid argument "steps"', step, problem), HINT = hint;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_step IS 'internal: raises an error about a step unless the condition holds';
CREATE OR REPLACE FUNCTION acemq._numbered_steps(steps jsonb) RETURNS TABLE (label text, step jsonb) LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(steps) = 'array' AND steps -> 0 IS NOT NULL AND steps -> 100 IS NULL, NULL,
                              'must be an array of 1 to 100 steps', 'List the steps in the order in which they run.');
    RETURN QUERY SELECT concat('step ', n, ' ("' || left(s ->> 'name', 60) || '")'), s
                 FROM jsonb_array_elements(steps) WITH ORDINALITY AS e (s, n);
END $$;
COMMENT ON FUNCTION acemq._numbered_steps IS 'internal: the elements of a step list, with their names for errors';
CREATE OR REPLACE FUNCTION acemq._check_fields(label text, object jsonb, VARIADIC fields text[]) RETURNS void
LANGUAGE plpgsql STABLE AS $$
DECLARE
    hint constant text := format('Its fields are "%s".', array_to_string(fields, '", "'));
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(object) = 'object', label, 'must be an object', hint);
    PERFORM acemq._check_step(false, label, format('unknown field "%s"', f), hint) FROM jsonb_object_keys(object - fields) f;
END $$;
COMMENT ON FUNCTION acemq._check_fields IS 'internal: raises an error unless a step is an object with known fields';
CREATE OR REPLACE FUNCTION acemq._check_destination(label text, destination jsonb) RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM acemq._check_step(false, label, format('field "%s" must be a string of at most 255 bytes', key),
                              'Write it in double quotes.')
    FROM jsonb_each(jsonb_strip_nulls(destination))
    WHERE jsonb_typeof(value) <> 'string' OR octet_length(convert_to(value #>> '{}', 'UTF8')) > 255;
    PERFORM acemq._check_step(concat(destination ->> 'exchange', destination ->> 'routing_key') <> '', label,
                              'field "routing_key" is missing', 'Without "exchange", it is the name of a queue.');
END $$;
COMMENT ON FUNCTION acemq._check_destination IS 'internal: raises an error unless a step says where a message goes';
CREATE OR REPLACE FUNCTION acemq.slip_start(
    steps jsonb, payload jsonb, type text = NULL, headers jsonb = NULL, message_id text = NULL,
    correlation_id text = NULL, causation_id text = NULL, version integer = 1
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    label text;
    step jsonb;
    stops json[];
BEGIN
    FOR label, step IN SELECT * FROM acemq._numbered_steps(steps) LOOP
        PERFORM acemq._check_fields(label, step, 'exchange', 'routing_key', 'name');
        PERFORM acemq._check_destination(label, step);
        stops := stops || json_build_object('exchange', concat(step ->> 'exchange'),
            'routingKey', concat(step ->> 'routing_key'), 'name', nullif(step ->> 'name', ''));
    END LOOP;
    headers := coalesce(nullif(nullif(headers, 'null'), '[]'), '{}')
        || jsonb_build_object('acemq-routing-slip', json_strip_nulls(json_build_object('steps', stops))::text);
    RETURN acemq.outbox_add(stops[1] ->> 'exchange', stops[1] ->> 'routingKey', payload, type, headers, message_id,
                            correlation_id, causation_id, version);
END $$;
COMMENT ON FUNCTION acemq.slip_start IS 'add a message with a routing slip to the outbox and return its id';
CREATE OR REPLACE FUNCTION acemq.declare_pipeline(name text, steps text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    label text;
    step text;
    seen text[] := '{}';
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 246);
    FOR label, step IN SELECT s.label, s.step #>> '{}' FROM acemq._numbered_steps(to_jsonb(steps)) s LOOP
        label := format('%s ("%s")', label, left(step, 60));
        PERFORM acemq._check_step(step ~ '^[A-Za-z0-9][A-Za-z0-9._-]*$', label, 'invalid name',
                                  'Begin with a letter or digit, and go on with those, ".", "-" or "_".'),
                acemq._check_step(octet_length(convert_to(name || '.' || step, 'UTF8')) <= 248, label, 'name is too long',
                                  'The names of pipeline and step may have 247 bytes together.'),
                acemq._check_step(step <> ALL (seen), label, 'name is used twice', 'Give each step its own name.');
        seen := seen || step;
        PERFORM acemq.declare_queue(name || '.' || step, dead_letter => false), acemq.bind(name || '.' || step, name, step);
    END LOOP;
    PERFORM acemq._declare('exchange', name, jsonb_build_object(
        'type', 'direct', 'unroutable', 'retry', 'arguments', '{}'::jsonb, 'route', array_to_string(seen, ',')));
END $$;
COMMENT ON FUNCTION acemq.declare_pipeline IS 'declare a direct exchange and a queue for each step when this transaction commits';
CREATE OR REPLACE FUNCTION acemq._pipeline_add(
    route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text,
    correlation_id text, causation_id text, version integer, content_type text = NULL, priority integer = NULL,
    expiration interval = NULL, reply_to text = NULL, persistent boolean = NULL, ordering_key text = NULL
) RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_pipeline_add';
COMMENT ON FUNCTION acemq._pipeline_add IS 'internal: adds the first message of a run and returns the run id';
CREATE OR REPLACE FUNCTION acemq.pipeline_start(
    name text, payload jsonb, type text = NULL, headers jsonb = NULL, message_id text = NULL,
    correlation_id text = NULL, causation_id text = NULL, version integer = 1
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    route constant text := (SELECT d.definition ->> 'route' FROM acemq.declaration d
                            WHERE d.kind = 'exchange' AND d.name = pipeline_start.name);
BEGIN
    IF route IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('pipeline "%s" does not exist', name),
            HINT = 'Call acemq.declare_pipeline() in this database first.';
    END IF;
    RETURN acemq._pipeline_add(route, name, split_part(route, ',', 1), payload, type, headers, message_id,
                               correlation_id, causation_id, version);
END $$;
COMMENT ON FUNCTION acemq.pipeline_start IS 'add a message for the first step of a pipeline to the outbox and return the run id';
CREATE OR REPLACE FUNCTION acemq.slip(m acemq.message)
RETURNS TABLE ("position" integer, name text, exchange text, routing_key text, done boolean, completed_at timestamptz)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET TimeZone = 'UTC' SET DateStyle = 'ISO, MDY' AS $$
DECLARE
    itinerary jsonb;
    finished jsonb;
BEGIN
    itinerary := (m.headers ->> 'acemq-routing-slip')::jsonb;
    finished := coalesce(nullif(itinerary -> 'done', 'null'), '[]');
    IF itinerary IS NOT NULL THEN
        RETURN QUERY
        SELECT n::integer - 1, s ->> 'name', s ->> 'exchange', s ->> 'routingKey', n <= jsonb_array_length(finished),
               nullif(s ->> 'completedAt', '')::timestamptz
        FROM jsonb_array_elements(finished || (itinerary -> 'steps')) WITH ORDINALITY AS e (s, n);
    ELSE
        RETURN QUERY
        SELECT n::integer - 1, s[1], nullif(m.exchange, ''), s[1],
               n <= coalesce(substring(m.properties ->> 'route_position' FROM '^[0-9]+$')::numeric, 0), NULL::timestamptz
        FROM regexp_matches(m.properties ->> 'route', '[^,[:space:]](?:[^,]*[^,[:space:]])?', 'g')
             WITH ORDINALITY AS e (s, n);
    END IF;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
    -- A malformed slip must not fail a query over a dead-letter queue; m.error has the reason.
    RETURN;
END $$;
COMMENT ON FUNCTION acemq.slip IS 'the steps of a message''s routing slip, and which of them are done';
ALTER TABLE acemq.saga_run ADD sent_at timestamptz NOT NULL DEFAULT now(), ADD uncallable_since timestamptz;
COMMENT ON TABLE acemq.saga IS 'saga definitions; new runs use the highest version';
COMMENT ON COLUMN acemq.saga.name IS 'the name of the saga';
COMMENT ON COLUMN acemq.saga.version IS 'grows with each change of the steps';
COMMENT ON COLUMN acemq.saga.steps IS 'the steps, with qualified function names and defaults filled in';
COMMENT ON TABLE acemq.saga_run IS 'the state of each run of a saga; read it through the view acemq.sagas';
COMMENT ON COLUMN acemq.saga_run.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.saga_run.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.saga_run.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.saga_run.version IS 'of the definition that it began with';
COMMENT ON COLUMN acemq.saga_run.step_index IS 'of the current step, from 0; null when finished';
COMMENT ON COLUMN acemq.saga_run.attempt IS 'of the current action or compensation, from 1';
COMMENT ON COLUMN acemq.saga_run.request IS 'the number that the awaited message has in its correlation id';
COMMENT ON COLUMN acemq.saga_run.in_doubt IS 'the current remote action may have happened although no reply says so';
COMMENT ON COLUMN acemq.saga_run.name IS 'of the saga';
COMMENT ON COLUMN acemq.saga_run.key IS 'unique among the runs of a saga';
COMMENT ON COLUMN acemq.saga_run.state IS 'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.saga_run.data IS 'what each step receives';
COMMENT ON COLUMN acemq.saga_run.completed IS 'steps whose action has succeeded';
COMMENT ON COLUMN acemq.saga_run.failed_at IS 'the step whose action has failed';
COMMENT ON COLUMN acemq.saga_run.failure IS 'why; while running, a cancellation that is not acted on yet';
COMMENT ON COLUMN acemq.saga_run.to_compensate IS 'indexes of the steps to compensate after the current one';
COMMENT ON COLUMN acemq.saga_run.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.saga_run.compensation_errors IS 'the error of each unresolved step';
COMMENT ON COLUMN acemq.saga_run.sent_at IS 'when the message for the current attempt was due to be sent';
COMMENT ON COLUMN acemq.saga_run.uncallable_since IS 'when the current function was first found missing or not permitted';
CREATE OR REPLACE VIEW acemq.sagas WITH (security_barrier) AS
SELECT r.id, r.name, r.key, r.state, s.steps -> r.step_index ->> 'name' AS step, r.data, r.completed, r.failed_at,
       r.failure, r.unresolved, r.started_at, r.finished_at, r.compensation_errors
FROM acemq.saga_run r LEFT JOIN acemq.saga s ON s.name = r.name AND s.version = r.version
WHERE (SELECT has_function_privilege('acemq.relay_pause'::regproc, 'EXECUTE'))
   OR 'saga:' || r.name IN (SELECT c.name FROM acemq.consumer c JOIN pg_roles o ON o.rolname = c.run_as
                            WHERE pg_has_role(o.oid, 'USAGE'));
COMMENT ON VIEW acemq.sagas IS 'the runs of the sagas whose role''s privileges you have; for operators, of all sagas';
COMMENT ON COLUMN acemq.sagas.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.sagas.name IS 'of the saga';
COMMENT ON COLUMN acemq.sagas.key IS 'as given to saga_start()';
COMMENT ON COLUMN acemq.sagas.state IS 'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.sagas.step IS 'the step whose action or compensation the run waits for';
COMMENT ON COLUMN acemq.sagas.data IS 'the initial data, merged with what the steps have returned';
COMMENT ON COLUMN acemq.sagas.completed IS 'steps whose action has succeeded, in order';
COMMENT ON COLUMN acemq.sagas.failed_at IS 'the step at which the run failed or was canceled';
COMMENT ON COLUMN acemq.sagas.failure IS 'the error of that step';
COMMENT ON COLUMN acemq.sagas.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.sagas.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.sagas.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.sagas.compensation_errors IS 'the error of each unresolved step, by name';
DROP FUNCTION acemq._saga_set_timeout, acemq._saga_order_call, acemq._saga_advance, acemq._saga_succeeded,
    acemq._saga_begin_step, acemq._saga_message_failed;
CREATE OR REPLACE FUNCTION acemq._saga_count(name text, state text, started_at timestamptz) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_count';
COMMENT ON FUNCTION acemq._saga_count IS 'internal: counts a finished run for acemq.metrics';
CREATE OR REPLACE FUNCTION acemq._saga_target(r acemq.saga_run, steps jsonb) RETURNS jsonb LANGUAGE sql IMMUTABLE
AS $$ SELECT steps -> r.step_index -> CASE r.state WHEN 'running' THEN 'action' ELSE 'compensation' END $$;
COMMENT ON FUNCTION acemq._saga_target IS 'internal: the current action or compensation: a function name or a destination';
CREATE OR REPLACE FUNCTION acemq._saga_send(r acemq.saga_run, steps jsonb, queue text, not_before timestamptz = NULL)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target constant jsonb := acemq._saga_target(r, steps);
    token constant text := r.id || ':' || r.request;
    timeout interval;
BEGIN
    IF jsonb_typeof(target) = 'string' THEN
        PERFORM acemq.outbox_add('', queue, '{}'::json, 'acemq.saga.step', correlation_id => token, not_before => not_before);
        RETURN;
    END IF;
    timeout := (steps -> r.step_index -> 'timeout_ms')::integer * interval '1 ms';
    -- The request expires, so that a responder that was down does not act after the compensation.
    PERFORM acemq.outbox_add(concat(target ->> 'exchange'), concat(target ->> 'routing_key'), r.data, message_id => token,
                             correlation_id => token, reply_to => queue, expiration => timeout, not_before => not_before),
            acemq.outbox_add('', queue, to_jsonb(r.attempt), 'acemq.saga.timeout', message_id => token || ':' || r.attempt,
                             correlation_id => token, not_before => coalesce(not_before, clock_timestamp()) + timeout);
END $$;
COMMENT ON FUNCTION acemq._saga_send IS 'internal: adds the messages for the current step to the outbox';
CREATE OR REPLACE FUNCTION acemq._saga_is_unsent(message_id text, will_repeat boolean) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_is_unsent';
COMMENT ON FUNCTION acemq._saga_is_unsent IS 'internal: whether the message still waits in the outbox';
CREATE OR REPLACE FUNCTION acemq._saga_withdraw(r acemq.saga_run, will_repeat boolean = false) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    token constant text := r.id || ':' || r.request;
BEGIN
    -- Only for rows that exist: outbox_cancel() reads the whole outbox for one that does not.
    PERFORM acemq.outbox_cancel(id) FROM unnest(ARRAY[token, token || ':' || r.attempt]) id
    WHERE acemq._saga_is_unsent(id, will_repeat);
END $$;
COMMENT ON FUNCTION acemq._saga_withdraw IS 'internal: takes the request and timeout of a remote step out of the outbox';
CREATE OR REPLACE FUNCTION acemq._saga_store(r acemq.saga_run) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_store';
COMMENT ON FUNCTION acemq._saga_store IS 'internal: replaces the row of a locked run; false if an UPDATE has to do that';
CREATE OR REPLACE FUNCTION acemq._saga_advance(r acemq.saga_run, steps jsonb, queue text, INOUT in_place boolean = false)
LANGUAGE plpgsql AS $$
BEGIN
    IF r.state = 'running' THEN
        r.step_index := nullif(r.step_index + 1, jsonb_array_length(steps));
    ELSE
        r.step_index := r.to_compensate[1];
        r.to_compensate := r.to_compensate[2:];
    END IF;
    r.attempt := 1;
    r.in_doubt := false;
    r.uncallable_since := NULL;
    r.sent_at := clock_timestamp();
    in_place := in_place AND (jsonb_typeof(acemq._saga_target(r, steps)) = 'string') IS TRUE;
    IF r.step_index IS NULL THEN
        r.request := r.request + 1;
        r.state := CASE WHEN r.state = 'running' THEN 'complete' WHEN r.unresolved = '{}' THEN 'compensated'
                        ELSE 'unresolved' END;
        r.finished_at := clock_timestamp();
        PERFORM acemq._saga_count(r.name, r.state, r.started_at);
    ELSIF NOT in_place THEN
        r.request := r.request + 1;
        PERFORM acemq._saga_send(r, steps, queue);
    END IF;
    IF NOT acemq._saga_store(r) THEN
        UPDATE acemq.saga_run
        SET state = r.state, step_index = r.step_index, request = r.request, attempt = r.attempt, in_doubt = r.in_doubt,
            data = r.data, completed = r.completed, failed_at = r.failed_at, failure = r.failure,
            to_compensate = r.to_compensate, unresolved = r.unresolved, compensation_errors = r.compensation_errors,
            finished_at = r.finished_at, sent_at = r.sent_at, uncallable_since = r.uncallable_since
        WHERE id = r.id;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_advance IS 'internal: goes on to the next action or compensation, or finishes, and stores the run';
CREATE OR REPLACE FUNCTION acemq._saga_give_up(r acemq.saga_run, steps jsonb, queue text, reason text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step constant text := steps -> r.step_index ->> 'name';
BEGIN
    IF r.state = 'running' THEN
        r.state := 'compensating';
        r.failed_at := step;
        r.failure := reason;
        r.to_compensate := ARRAY(SELECT i FROM generate_series(r.step_index, 0, -1) i
                                 WHERE steps -> i ? 'compensation' AND (i < cardinality(r.completed) OR r.in_doubt));
    ELSE
        r.unresolved := r.unresolved || step;
        r.compensation_errors := coalesce(r.compensation_errors, '{}') || jsonb_build_object(step, reason);
    END IF;
    BEGIN
        PERFORM acemq._saga_advance(r, steps, queue);
    EXCEPTION WHEN program_limit_exceeded OR data_exception THEN
        -- The data cannot be sent to the next, remote, compensation, which therefore fails too.
        IF r.to_compensate = '{}' THEN
            RAISE;
        END IF;
        r.step_index := r.to_compensate[1];
        r.to_compensate := r.to_compensate[2:];
        PERFORM acemq._saga_give_up(r, steps, queue, SQLERRM);
    END;
END $$;
COMMENT ON FUNCTION acemq._saga_give_up IS 'internal: the current action or compensation has failed for good';
CREATE OR REPLACE FUNCTION acemq._saga_succeeded(r acemq.saga_run, steps jsonb, queue text, result jsonb, in_place boolean = false)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF jsonb_typeof(result) = 'object' THEN
        r.data := r.data || result;
    END IF;
    IF r.state = 'running' THEN
        r.completed := r.completed || (steps -> r.step_index ->> 'name');
        -- An action may cancel its own run.
        IF r.failure IS NOT NULL THEN
            PERFORM acemq._saga_give_up(r, steps, queue, r.failure);
            RETURN false;
        END IF;
    END IF;
    RETURN acemq._saga_advance(r, steps, queue, in_place);
END $$;
COMMENT ON FUNCTION acemq._saga_succeeded IS 'internal: the current action or compensation has succeeded; true to go on in place';
CREATE OR REPLACE FUNCTION acemq._saga_attempt_failed(r acemq.saga_run, steps jsonb, queue text, reason text, timed_out boolean = false)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    r.in_doubt := r.in_doubt OR timed_out;
    IF r.attempt >= (steps -> r.step_index -> 'attempts')::integer THEN
        PERFORM acemq._saga_give_up(r, steps, queue, reason);
        RETURN;
    END IF;
    -- After a timeout the request keeps its id: the responder can recognize it, and a late reply still counts.
    UPDATE acemq.saga_run SET attempt = attempt + 1, request = request + (NOT timed_out)::integer, in_doubt = r.in_doubt,
        sent_at = clock_timestamp() + least(2 ^ (attempt - 1), 60) * interval '1 s'
    WHERE id = r.id RETURNING * INTO r;
    PERFORM acemq._saga_send(r, steps, queue, r.sent_at);
END $$;
COMMENT ON FUNCTION acemq._saga_attempt_failed IS 'internal: schedules the next attempt, or gives up after the last';
CREATE OR REPLACE FUNCTION acemq._saga_run_id(token text) RETURNS uuid LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN translate(left(token, 37), '123456789abcdef', '000000000000000') = '00000000-0000-0000-0000-000000000000:'
                THEN left(token, 36)::uuid END
$$;
COMMENT ON FUNCTION acemq._saga_run_id IS 'internal: the run that a token names; null for any other text';
CREATE OR REPLACE FUNCTION acemq._saga_lock(token text, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
DECLARE
    run_id uuid;
BEGIN
    run_id := acemq._saga_run_id(token);
    SELECT * INTO run FROM acemq.saga_run WHERE id = run_id AND request::text = substr(token, 38) FOR UPDATE;
    IF run.step_index IS NOT NULL THEN
        SELECT s.steps, c.queue INTO steps, queue FROM acemq.saga s, acemq.consumer c
        WHERE s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name AND c.run_as = session_user;
        IF NOT FOUND THEN
            RAISE insufficient_privilege USING MESSAGE = format('permission denied for saga "%s"', run.name),
                HINT = 'Only the consumer of a saga runs its steps.';
        END IF;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_lock IS 'internal: locks the run that awaits this token; steps is null if none does';
CREATE OR REPLACE FUNCTION acemq._saga_reply(r acemq.saga_run, steps jsonb, queue text, m acemq.message)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- After point-in-time recovery, the queue can hold an order from a run that took another course.
    IF m.type = 'acemq.saga.step' OR m.type = 'acemq.saga.timeout' AND m.payload <> to_jsonb(r.attempt) THEN
        RETURN;
    END IF;
    PERFORM acemq._saga_withdraw(r, will_repeat => m.type = 'acemq.saga.timeout');
    IF m.type = 'acemq.saga.timeout' AND acemq._saga_is_unsent(m.correlation_id, false) THEN
        -- The relay is trying the request right now.  If that fails, it must not go out after the compensation.
        PERFORM acemq.schedule_in('300 ms', '', queue, m.payload, m.type, correlation_id => m.correlation_id);
    ELSIF m.type = 'acemq.saga.timeout' THEN
        PERFORM acemq._saga_attempt_failed(r, steps, queue, 'timed out waiting for the reply', timed_out => true);
    ELSIF m.headers ->> 'acemq-error' IS NOT NULL THEN
        PERFORM acemq._saga_attempt_failed(r, steps, queue, m.headers ->> 'acemq-error');
    ELSE
        -- Whatever its content type: a reply that is neither empty nor JSON raises an error, which fails the step.
        PERFORM acemq._saga_succeeded(r, steps, queue, coalesce(m.payload, nullif(convert_from(m.body, 'UTF8'), '')::jsonb));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_reply IS 'internal: acts on the reply or the timeout of a remote step';
CREATE OR REPLACE FUNCTION acemq._saga_begin_step(m acemq.message) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    locked record := acemq._saga_lock(m.correlation_id);
    r acemq.saga_run;
BEGIN
    -- A responder may echo the property and have a correlation header of its own.
    IF locked.steps IS NULL THEN
        locked := acemq._saga_lock(m.properties ->> 'correlation_id');
    END IF;
    r := locked.run;
    IF locked.steps IS NULL THEN
        RETURN;
    ELSIF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        PERFORM acemq._saga_reply(r, locked.steps, locked.queue, m);
    ELSIF r.state = 'running' AND r.failure IS NOT NULL THEN
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, r.failure);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_begin_step IS 'internal: acts on a message that leads to no local call';
CREATE OR REPLACE FUNCTION acemq._saga_end_step(token text, result jsonb)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    locked record;
BEGIN
    locked := acemq._saga_lock(token);
    IF locked.steps IS NOT NULL THEN
        PERFORM acemq._saga_succeeded(locked.run, locked.steps, locked.queue, result);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_end_step IS 'internal: records the result of a local call that has changed its own run';
CREATE OR REPLACE FUNCTION acemq._saga_handle(m acemq.message) RETURNS void LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_handle';
COMMENT ON FUNCTION acemq._saga_handle IS 'internal: the handler of every saga''s consumer';
CREATE OR REPLACE FUNCTION acemq._saga_message_failed(token text, reason text, final boolean, called_step integer,
                                           uncallable boolean)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    locked record;
    r acemq.saga_run;
BEGIN
    locked := acemq._saga_lock(token);
    r := locked.run;
    -- A duplicate of the order has got past the step meanwhile, and carries the run on.
    IF called_step IS NOT NULL AND called_step IS DISTINCT FROM r.step_index THEN
        RETURN true;
    ELSIF locked.steps IS NULL THEN
        RETURN false;
    END IF;
    -- A deploy may bring the function or its privilege back.  Only this run waits, for up to the step's timeout.
    r.uncallable_since := coalesce(r.uncallable_since, now());
    IF uncallable AND now() - r.uncallable_since < (locked.steps -> r.step_index -> 'timeout_ms')::integer * interval '1 ms' THEN
        UPDATE acemq.saga_run
        SET request = request + 1, uncallable_since = r.uncallable_since,
            sent_at = now() + least(greatest((now() - r.uncallable_since) / 4, '1 s'), '1 min')
        WHERE id = r.id RETURNING * INTO r;
        PERFORM acemq._saga_send(r, locked.steps, locked.queue, r.sent_at);
        RETURN true;
    END IF;
    -- A reply that cannot be read or acted on does not say that the action failed.
    IF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        r.in_doubt := true;
        PERFORM acemq._saga_withdraw(r);
    END IF;
    IF final OR r.in_doubt THEN
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, reason);
    ELSE
        PERFORM acemq._saga_attempt_failed(r, locked.steps, locked.queue, reason);
    END IF;
    RETURN true;
EXCEPTION WHEN insufficient_privilege THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._saga_message_failed IS 'internal: records that the handler''s transaction was rolled back';
CREATE OR REPLACE FUNCTION acemq._saga_resend_overdue() RETURNS void LANGUAGE plpgsql SET jit = off AS $$
DECLARE
    cutoff constant timestamptz := now() - interval '20 s';
    late record;
BEGIN
    FOR late IN
        SELECT r.id, r.attempt, c.queue, is_local, token, token || ':' || r.attempt AS message_id
        FROM acemq.saga_run r JOIN acemq.saga s USING (name, version)
        JOIN acemq.consumer c ON c.name = 'saga:' || s.name JOIN acemq._consumer_stats() stats ON stats.id = c.id,
             LATERAL (SELECT jsonb_typeof(acemq._saga_target(r, s.steps)) = 'string', r.id || ':' || r.request)
                 AS step (is_local, token)
        WHERE r.state IN ('running', 'compensating') AND r.sent_at < cutoff
          AND (is_local OR r.sent_at + (s.steps -> r.step_index -> 'timeout_ms')::integer * interval '1 ms' < cutoff)
          AND stats.state = 'consuming' AND stats.in_flight <= c.prefetch / 2
        LIMIT 500 FOR UPDATE OF r SKIP LOCKED
    LOOP
        -- A remote step is past its deadline, so what it lacks is its timeout.
        PERFORM acemq.outbox_add('', late.queue, to_jsonb(late.attempt),
                                 CASE WHEN late.is_local THEN 'acemq.saga.step' ELSE 'acemq.saga.timeout' END,
                                 message_id => late.message_id, correlation_id => late.token)
        WHERE NOT acemq._saga_is_unsent(late.message_id, will_repeat => true);
        UPDATE acemq.saga_run SET sent_at = now() WHERE id = late.id;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._saga_resend_overdue IS 'internal: sends again the messages that runs have awaited for too long';
CREATE OR REPLACE FUNCTION acemq._saga_function(label text, written text, role name, schemas name[])
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    hint constant text := 'Name a function that takes jsonb and returns jsonb or void.';
    parts name[];
    f record;
BEGIN
    BEGIN
        parts := parse_ident(regexp_replace(written, E'\\(\\s*jsonb\\s*\\)\\s*$', '', 'i'));
    EXCEPTION WHEN invalid_parameter_value THEN
        parts := NULL;
    END;
    PERFORM acemq._check_step(cardinality(parts) <= 2, label, format('"%s" is not a function name', written), hint);
    IF cardinality(parts) = 2 THEN
        schemas := parts[1:1];
    END IF;
    SELECT p.*, nspname INTO f FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE proname = parts[cardinality(parts)] AND nspname = ANY (schemas) AND nspname !~ '^pg_temp_'
      AND pronargs = 1 AND proargtypes[0] = 'jsonb'::regtype AND prokind = 'f'
    ORDER BY array_position(schemas, nspname) LIMIT 1;
    PERFORM acemq._check_step(FOUND, label, format('function %s(jsonb) does not exist', array_to_string(parts, '.')), hint);
    PERFORM acemq._check_step(f.prorettype IN ('jsonb'::regtype, 'void'::regtype) AND NOT f.proretset, label,
                              format('function %s has the wrong result type', f.oid::regprocedure), hint);
    IF NOT (has_function_privilege(role, f.oid, 'EXECUTE') AND has_schema_privilege(role, f.pronamespace, 'USAGE')) THEN
        RAISE insufficient_privilege
            USING MESSAGE = format('%s: role "%s" may not execute function %s', label, role, f.oid::regprocedure),
                  HINT = 'Grant it EXECUTE on the function and USAGE on its schema.';
    END IF;
    RETURN format('%I.%I', f.nspname, f.proname);
END $$;
COMMENT ON FUNCTION acemq._saga_function IS 'internal: the qualified name of a step''s function, checked';
CREATE OR REPLACE FUNCTION acemq._saga_checked_step(label text, step jsonb, role name, schemas name[])
RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
    attempts constant text := coalesce(step ->> 'attempts', '1');
    timeout interval;
    field text;
    place text;
BEGIN
    PERFORM acemq._check_fields(label, step, 'name', 'action', 'compensation', 'timeout', 'attempts');
    step := jsonb_strip_nulls(step);
    BEGIN
        timeout := coalesce(step ->> 'timeout', '30 s')::interval;
    EXCEPTION WHEN data_exception THEN
        timeout := NULL;
    END;
    PERFORM acemq._check_step(jsonb_typeof(step -> 'name') = 'string' AND length(step ->> 'name') BETWEEN 1 AND 100, label,
                              'field "name" must be a string of 1 to 100 characters', 'Give each step its own name.'),
            acemq._check_step(step ? 'action', label, 'field "action" is missing',
                              'Name a function, or give {"exchange": ..., "routing_key": ...}.'),
            acemq._check_step(timeout BETWEEN '1 ms' AND '24 days', label,
                              'field "timeout" must be an interval of 1 ms to 24 days', 'For example: "30 s".'),
            acemq._check_step(attempts ~ '^([1-9][0-9]{0,2}|1000)$', label,
                              'field "attempts" must be an integer from 1 to 1000', 'The first attempt counts.');
    FOREACH field IN ARRAY '{action,compensation}'::text[] LOOP
        place := format('%s, field "%s"', label, field);
        IF jsonb_typeof(step -> field) = 'string' THEN
            step := step || jsonb_build_object(field, acemq._saga_function(place, step ->> field, role, schemas));
        ELSIF step ? field THEN
            PERFORM acemq._check_fields(place, step -> field, 'exchange', 'routing_key');
            PERFORM acemq._check_destination(place, step -> field);
        END IF;
    END LOOP;
    RETURN step - 'timeout'
        || jsonb_build_object('attempts', attempts::integer, 'timeout_ms', ceil(extract(epoch FROM timeout) * 1000));
END $$;
COMMENT ON FUNCTION acemq._saga_checked_step IS 'internal: a step as it is stored';
CREATE OR REPLACE FUNCTION acemq._saga_declare_queue(name text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    queue constant text := (SELECT format('acemq.saga.%s.%s-%s', name, to_hex(s.system_identifier), d.oid)
                            FROM pg_control_system() s, pg_database d WHERE d.datname = current_database());
BEGIN
    -- By default RabbitMQ 4 drops a message after 20 lost connections, which would strand its run.
    PERFORM acemq.declare_queue(queue, arguments => '{"x-delivery-limit": 1000000}');
    RETURN queue;
END $$;
COMMENT ON FUNCTION acemq._saga_declare_queue IS 'internal: declares the queue that a saga has in this database alone';
CREATE OR REPLACE FUNCTION acemq._saga_define(caller name, name text, steps jsonb, run_as name, schemas name[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    latest acemq.saga;
    checked jsonb := '[]';
    queue text;
    label text;
    step jsonb;
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 100);
    LOCK acemq.saga IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO latest FROM acemq.saga s WHERE s.name = name ORDER BY s.version DESC LIMIT 1;
    queue := acemq._saga_declare_queue(name);
    IF latest IS NULL THEN
        PERFORM acemq._consumer_create(caller, 'saga:' || name, queue, 'acemq._saga_handle', jsonb_build_object(
            'idempotency_key', 'none', 'run_as', coalesce(run_as, caller), 'mode', 'saga'));
    ELSIF run_as IS NOT NULL THEN
        PERFORM acemq._consumer_alter(caller, 'saga:' || name, NULL, jsonb_build_object('run_as', run_as));
    END IF;
    -- Not the caller: runs in flight must not gain the rights of a superuser who changes the definition.
    run_as := (acemq._consumer_for_update(caller, 'saga:' || name)).run_as;

    FOR label, step IN SELECT * FROM acemq._numbered_steps(steps) LOOP
        step := acemq._saga_checked_step(label, step, run_as, schemas);
        PERFORM acemq._check_step(NOT checked @> jsonb_build_array(jsonb_build_object('name', step -> 'name')), label,
                                  'field "name" is used twice', 'Give each step its own name.');
        checked := checked || step;
    END LOOP;
    IF checked IS DISTINCT FROM latest.steps THEN
        INSERT INTO acemq.saga VALUES (name, coalesce(latest.version, 0) + 1, checked);
        -- A transaction whose snapshot misses this version then fails to lock the consumer.
        UPDATE acemq.consumer c SET mode = c.mode WHERE c.name = 'saga:' || name;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_define IS 'internal: saga_define() for this caller';
CREATE OR REPLACE FUNCTION acemq.saga_define(name text, steps jsonb, run_as name = NULL, schemas name[] = current_schemas(true))
RETURNS void LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.saga_define IS 'define a saga, or replace its steps for the runs that start from now on';
CREATE OR REPLACE FUNCTION acemq._saga_has_runs(name text) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_has_runs';
COMMENT ON FUNCTION acemq._saga_has_runs IS 'internal: whether the saga has runs now, whatever the transaction''s snapshot';
CREATE OR REPLACE FUNCTION acemq._saga_drop(caller name, name text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    queue text;
BEGIN
    LOCK acemq.saga IN SHARE ROW EXCLUSIVE MODE;
    -- Waits for transactions that are starting a run.
    DELETE FROM acemq.saga s WHERE s.name = name;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('saga "%s" does not exist', name), HINT = 'Check the name.';
    END IF;
    queue := (acemq._consumer_for_update(caller, 'saga:' || name)).queue;
    IF EXISTS (SELECT FROM acemq.saga_run r WHERE r.name = name AND r.state IN ('running', 'compensating', 'unresolved')) THEN
        RAISE object_in_use USING MESSAGE = format('saga "%s" has unfinished or unresolved runs', name),
            HINT = 'See acemq.sagas, and end them with acemq.saga_cancel(), saga_retry() or saga_purge().';
    END IF;
    DELETE FROM acemq.saga_run r WHERE r.name = name;
    IF acemq._saga_has_runs(name) THEN
        RAISE serialization_failure USING MESSAGE = format('a run of saga "%s" was started concurrently', name),
            HINT = 'Repeat the transaction.';
    END IF;
    PERFORM acemq._consumer_drop(caller, 'saga:' || name), acemq.undeclare('queue', queue);
END $$;
COMMENT ON FUNCTION acemq._saga_drop IS 'internal: saga_drop() for this caller';
CREATE OR REPLACE FUNCTION acemq.saga_drop(name text) RETURNS void LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.saga_drop IS 'remove a saga, its consumer and its finished runs';
CREATE OR REPLACE FUNCTION acemq._saga_keep_consumer() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF (NEW.mode, NEW.max_attempts, NEW.idempotency_key) IS DISTINCT FROM ('saga', 1, 'none')
       AND EXISTS (SELECT FROM acemq.saga WHERE 'saga:' || name = OLD.name) THEN
        RAISE dependent_objects_still_exist USING MESSAGE = format('consumer "%s" belongs to a saga', OLD.name),
            HINT = 'Use acemq.saga_define() or acemq.saga_drop().';
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_keep_consumer IS 'internal: refuses changes to a saga''s consumer that would strand its runs';
COMMENT ON TRIGGER keep_for_saga ON acemq.consumer IS 'a saga depends on its consumer';
CREATE OR REPLACE FUNCTION acemq._saga_redirect(old_queue text, new_queue text) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_redirect';
COMMENT ON FUNCTION acemq._saga_redirect IS 'internal: readdresses the outbox rows for a saga''s queue';
CREATE OR REPLACE FUNCTION acemq._saga_adopt() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    saga record;
    own_queue text;
BEGIN
    FOR saga IN SELECT DISTINCT s.name, c.queue FROM acemq.saga s JOIN acemq.consumer c ON c.name = 'saga:' || s.name LOOP
        own_queue := acemq._saga_declare_queue(saga.name);
        CONTINUE WHEN own_queue = saga.queue;
        PERFORM acemq.undeclare('queue', saga.queue);
        UPDATE acemq.consumer SET queue = own_queue WHERE name = 'saga:' || saga.name;
        PERFORM acemq._saga_redirect(saga.queue, own_queue);
        PERFORM acemq.saga_retry(id) FROM acemq.saga_run WHERE name = saga.name AND state IN ('running', 'compensating');
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_adopt IS 'internal: gives the sagas of a resumed copy their own queues';
COMMENT ON TRIGGER adopt_sagas ON acemq.identity IS 'fires in relay_resume()';
CREATE OR REPLACE FUNCTION acemq.saga_start(name text, data jsonb, key text = NULL)
RETURNS uuid LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    -- Version 7: ids that rise with time keep inserts at one end of the index, however many runs are kept.
    run_id constant uuid := lpad(to_hex((date_part('epoch', clock_timestamp()) * 1000)::bigint), 12, '0')
                            || '7' || substr(gen_random_uuid()::text, 16);
    saga record;
    r acemq.saga_run;
BEGIN
    IF jsonb_typeof(data) IS DISTINCT FROM 'object' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "data" must be a JSON object',
            HINT = 'The results of the steps are merged into it. Pass ''{}'' for none.';
    ELSIF key IS NOT NULL THEN
        PERFORM acemq._check_broker_name('key', key);
    END IF;
    -- The lock keeps saga_drop() out.  A second look finds a saga that was dropped and defined while we waited.
    FOR look IN 1 .. 2 LOOP
        SELECT s.version, s.steps, c.queue INTO saga FROM acemq.saga s, acemq.consumer c
        WHERE s.name = saga_start.name AND c.name = 'saga:' || saga_start.name
        ORDER BY s.version DESC LIMIT 1 FOR KEY SHARE OF s;
        EXIT WHEN FOUND;
    END LOOP;
    IF saga.version IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('saga "%s" does not exist', name),
            HINT = 'Call acemq.saga_define() first.';
    END IF;
    LOOP
        INSERT INTO acemq.saga_run (id, started_at, name, version, key, state, step_index, data)
        VALUES (run_id, now(), name, saga.version, key, 'running', 0, data) ON CONFLICT DO NOTHING RETURNING * INTO r;
        EXIT WHEN FOUND;
        SELECT * INTO r FROM acemq.saga_run t WHERE t.name = saga_start.name AND t.key = saga_start.key;
        IF FOUND THEN
            RETURN r.id;
        END IF;
    END LOOP;
    PERFORM acemq._saga_send(r, saga.steps, saga.queue);
    RETURN r.id;
END $$;
COMMENT ON FUNCTION acemq.saga_start IS 'start a run when this transaction commits and return its id; the same key gives the same run';
CREATE OR REPLACE FUNCTION acemq._saga_run_missing(id uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE undefined_object USING MESSAGE = format('saga run "%s" does not exist', id),
        HINT = 'Its transaction may not have committed, or it was purged.';
END $$;
COMMENT ON FUNCTION acemq._saga_run_missing IS 'internal: raises the error for an unknown run';
CREATE OR REPLACE FUNCTION acemq.saga_wait(id uuid, timeout interval = '30 s')
RETURNS acemq.sagas LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    deadline constant timestamptz := clock_timestamp() + coalesce(timeout, '30 s');
    pause interval := '2 ms';
    run acemq.sagas;
BEGIN
    LOOP
        SELECT * INTO run FROM acemq.sagas s WHERE s.id = saga_wait.id;
        IF NOT FOUND THEN
            PERFORM acemq._saga_run_missing(id);
        ELSIF run.finished_at IS NOT NULL THEN
            RETURN run;
        ELSIF run.started_at = now() AND pg_current_xact_id_if_assigned() IS NOT NULL
              OR current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
            RAISE active_sql_transaction USING MESSAGE = 'this transaction cannot see the saga run finish',
                HINT = 'Commit acemq.saga_start() first, and wait at isolation level READ COMMITTED.';
        ELSIF clock_timestamp() >= deadline THEN
            RAISE SQLSTATE 'AQ007' USING MESSAGE = format('saga run "%s" did not finish in time', id),
                DETAIL = format('It is %s step "%s".', run.state, run.step),
                HINT = 'The run continues. If it makes no progress, see acemq.doctor().';
        END IF;
        PERFORM pg_sleep_for(least(pause, deadline - clock_timestamp()));
        pause := least(pause * 1.5, '100 ms');
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq.saga_wait IS 'wait until a run has finished, in whatever state, and return it';
CREATE OR REPLACE FUNCTION acemq._saga_for_update(run_id uuid, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO run FROM acemq.saga_run WHERE id = run_id FOR UPDATE;
    SELECT s.steps, c.queue INTO steps, queue FROM acemq.saga s, acemq.consumer c
    WHERE s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name;
    IF NOT FOUND THEN
        PERFORM acemq._saga_run_missing(run_id);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_for_update IS 'internal: locks a run, and returns it with its definition and queue';
CREATE OR REPLACE FUNCTION acemq.saga_cancel(id uuid)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    locked constant record := acemq._saga_for_update(id);
    r acemq.saga_run := locked.run;
BEGIN
    IF r.state <> 'running' THEN
        RETURN false;
    ELSIF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        r.in_doubt := true;
        PERFORM acemq._saga_withdraw(r);
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, 'canceled');
    ELSE
        -- Left to the handler, because the caller may be this very action, which then has to be compensated too.
        UPDATE acemq.saga_run t SET failure = 'canceled' WHERE t.id = r.id;
        PERFORM acemq._saga_send(r, locked.steps, locked.queue);
    END IF;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq.saga_cancel IS 'stop a run and compensate its steps; false if it was not running';
CREATE OR REPLACE FUNCTION acemq.saga_retry(id uuid)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    locked constant record := acemq._saga_for_update(id);
    r acemq.saga_run := locked.run;
BEGIN
    IF r.state = 'unresolved' THEN
        r.to_compensate := ARRAY(SELECT i FROM generate_series(jsonb_array_length(locked.steps) - 1, 0, -1) i
                                 WHERE locked.steps -> i ->> 'name' = ANY (r.unresolved));
        r.state := 'compensating';
        r.unresolved := '{}';
        r.compensation_errors := NULL;
        r.finished_at := NULL;
        PERFORM acemq._saga_advance(r, locked.steps, locked.queue);
    ELSIF r.finished_at IS NULL THEN
        PERFORM acemq._saga_withdraw(r, will_repeat => true);
        PERFORM acemq._saga_send(r, locked.steps, locked.queue);
    END IF;
    RETURN r.finished_at IS NULL;
END $$;
COMMENT ON FUNCTION acemq.saga_retry IS 'run the unresolved compensations again, or resend the current step; false if there is neither';
CREATE OR REPLACE FUNCTION acemq.saga_purge(older_than interval, id uuid = NULL)
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - older_than;
    purged bigint;
BEGIN
    PERFORM acemq._consumer_require(older_than >= '0', 'older_than', older_than, 'Use an interval such as ''30 days''.');
    DELETE FROM acemq.saga_run r
    WHERE r.finished_at <= cutoff AND (r.id = saga_purge.id OR saga_purge.id IS NULL AND r.state <> 'unresolved');
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.saga_purge IS 'delete complete and compensated runs that finished so long ago, or the given finished run';
CREATE OR REPLACE FUNCTION acemq.outbox_add_bytes(
    exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add_bytes IS 'outbox_add for a bytea payload, also where the driver declares no type';
CREATE OR REPLACE FUNCTION acemq.idempotency_claim(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS acemq.claim LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_claim(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_claim(uuid, interval, text) IS 'idempotency_claim for a uuid key';
CREATE OR REPLACE FUNCTION acemq.idempotency_first_time(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_first_time(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_first_time(uuid, interval, text) IS 'idempotency_first_time for a uuid key';
CREATE OR REPLACE FUNCTION acemq.idempotency_confirm(key uuid, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirm(key::text, retention, owner);
COMMENT ON FUNCTION acemq.idempotency_confirm(uuid, interval, text) IS 'idempotency_confirm for a uuid key';
CREATE OR REPLACE FUNCTION acemq.idempotency_forget(key uuid, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_forget(key::text, owner);
COMMENT ON FUNCTION acemq.idempotency_forget(uuid, text) IS 'idempotency_forget for a uuid key';
CREATE OR REPLACE FUNCTION acemq.idempotency_confirmed(key uuid)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirmed(key::text);
COMMENT ON FUNCTION acemq.idempotency_confirmed(uuid) IS 'idempotency_confirmed for a uuid key';
CREATE OR REPLACE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_trigger';
COMMENT ON FUNCTION acemq.outbox_trigger() IS
    'AFTER trigger that adds a message for each change; arguments: exchange [, routing key prefix [, columns to omit]]';
CREATE OR REPLACE FUNCTION acemq._outbox_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_changed';
COMMENT ON FUNCTION acemq._outbox_changed() IS 'internal: has the worker count the outbox again after a direct change';
CREATE OR REPLACE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_truncate';
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';
CREATE OR REPLACE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_seq_truncate';
COMMENT ON FUNCTION acemq._schema_registry_seq_truncate() IS 'internal: puts the row of the counter back after a TRUNCATE';
DROP TRIGGER guard ON acemq.consumer;
DROP TRIGGER guard ON acemq.saga;
-- Members of pg_write_all_data may write every table, and the rows of these decide which functions run as which role.

CREATE OR REPLACE FUNCTION acemq._consumer_guard() RETURNS trigger LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_consumer_guard';
COMMENT ON FUNCTION acemq._consumer_guard IS 'internal: lets only superusers write a table directly';

DO $$
DECLARE
    guarded name;
BEGIN
    FOREACH guarded IN ARRAY '{consumer,consumer_position,saga,saga_run}'::name[] LOOP
        EXECUTE pg_catalog.format($ddl$
            CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.%1$I
                FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
            CREATE TRIGGER guard_rows AFTER INSERT OR UPDATE OR DELETE ON acemq.%1$I
                FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
            ALTER TABLE acemq.%1$I ENABLE ALWAYS TRIGGER guard, ENABLE REPLICA TRIGGER guard_rows;
            COMMENT ON TRIGGER guard ON acemq.%1$I IS 'lets only superusers write the table directly';
            COMMENT ON TRIGGER guard_rows ON acemq.%1$I IS 'the same for logical replication, which fires only row triggers'
        $ddl$, guarded);
    END LOOP;
END
$$;
CREATE OR REPLACE FUNCTION acemq.test_messages() RETURNS SETOF acemq.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'acemq_test_messages';
COMMENT ON FUNCTION acemq.test_messages() IS 'the messages in the outbox, oldest first, as a handler would receive them';
CREATE OR REPLACE FUNCTION acemq.test_reset() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_test_reset';
COMMENT ON FUNCTION acemq.test_reset() IS 'deletes messages, idempotency keys, claim checks and saga runs; keeps definitions';
-- acemq.diagram(): topology, consumers and sagas as a Mermaid flowchart.

-- Mermaid reads Markdown, HTML and some keywords even between quotes.  Only letters, digits and the separators inside
-- a word are safe, so other ASCII characters become entity codes.  Control characters are shown as in JSON.
CREATE OR REPLACE FUNCTION acemq._mermaid_text(name text) RETURNS text
    LANGUAGE sql STABLE STRICT SET search_path = pg_catalog, pg_temp
AS $$
    SELECT string_agg(CASE
        WHEN piece !~ '^[[:ascii:]]' THEN piece
        WHEN piece ~ '^[A-Za-z0-9]' THEN regexp_replace(piece, '(?<=www)[.]', '#46;', 'gi')
        WHEN ascii(piece) < 32 THEN '#92;' || substr(trim(to_json(piece)::text, '"'), 2)
        ELSE format('#%s;', ascii(piece)) END, '' ORDER BY n)
    FROM regexp_matches(name COLLATE "C", '[A-Za-z0-9]+(?:[._-][A-Za-z0-9]+)*|.', 'g') WITH ORDINALITY AS m (match, n),
         unnest(match) piece
$$;
COMMENT ON FUNCTION acemq._mermaid_text IS 'internal: a name as literal text in a Mermaid label';

-- A node is an array of its kind, its name and, for a step, its saga.
CREATE OR REPLACE FUNCTION acemq._diagram_edges() RETURNS TABLE (source text[], target text[], label text, problem text)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH steps AS (
        SELECT name AS saga, n, step, ARRAY['step', step ->> 'name', name] AS node
        FROM (SELECT DISTINCT ON (name) name, steps FROM acemq.saga ORDER BY name, version DESC) latest,
             jsonb_array_elements(steps) WITH ORDINALITY AS s (step, n))
    SELECT ARRAY['exchange', exchange],
           CASE WHEN queue IS NULL THEN ARRAY['exchange', destination] ELSE ARRAY['queue', queue] END,
           acemq._mermaid_text(routing_key), CASE state WHEN 'refused' THEN state END
    FROM acemq.topology,
         jsonb_to_record(definition) AS b (exchange text, queue text, destination text, routing_key text, bound boolean)
    WHERE kind = 'binding' AND (bound OR state = 'refused')
    UNION ALL
    SELECT ARRAY['queue', queue], ARRAY['consumer', name], NULL, NULL FROM acemq.consumer WHERE mode <> 'saga'
    UNION ALL
    SELECT ARRAY['consumer', name], ARRAY['function', handler], NULL, NULL FROM acemq.consumer WHERE mode <> 'saga'
    UNION ALL
    SELECT lag(node, 1, ARRAY['saga', saga]) OVER (PARTITION BY saga ORDER BY n), node, NULL, NULL FROM steps
    UNION ALL
    SELECT node, CASE WHEN jsonb_typeof(call) = 'string' THEN ARRAY['function', call #>> '{}']
                      WHEN call ->> 'exchange' <> '' THEN ARRAY['exchange', call ->> 'exchange']
                      ELSE ARRAY['queue', call ->> 'routing_key'] END,
           concat_ws('<br>', field, CASE WHEN call ->> 'exchange' <> '' THEN acemq._mermaid_text(call ->> 'routing_key') END),
           NULL
    FROM steps, jsonb_each(step) AS f (field, call) WHERE field IN ('action', 'compensation') AND call <> 'null'
$$;
COMMENT ON FUNCTION acemq._diagram_edges IS 'internal: the arrows of diagram()';

-- A saga's node stands for its own queue and consumer too.
CREATE OR REPLACE FUNCTION acemq._diagram_nodes() RETURNS TABLE (node text[], note text, is_problem boolean)
    LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    WITH consumers AS (
        SELECT *, CASE mode WHEN 'saga' THEN ARRAY['saga', substring(name FROM '^saga:(.*)')]
                            ELSE ARRAY['consumer', name] END AS node
        FROM acemq.consumers)
    SELECT coalesce(c.node, ARRAY[kind, t.name]), nullif(t.state, 'applied'), t.state = 'refused'
    FROM acemq.topology t LEFT JOIN consumers c ON kind = 'queue' AND c.queue = t.name AND c.mode = 'saga'
    WHERE kind <> 'binding'
    UNION ALL
    SELECT node, CASE WHEN state <> 'consuming' THEN state WHEN problem IS NOT NULL THEN 'has a problem' END,
           problem IS NOT NULL
    FROM consumers
    UNION ALL
    SELECT ARRAY['saga', name], count(*) || ' unresolved', true FROM acemq.saga_run WHERE state = 'unresolved' GROUP BY name
$$;
COMMENT ON FUNCTION acemq._diagram_nodes IS 'internal: the nodes of diagram() that have a state';

CREATE OR REPLACE FUNCTION acemq.diagram() RETURNS text
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off
AS $$
    WITH edges AS (SELECT * FROM acemq._diagram_edges()),
    nodes AS (
        SELECT node, row_number() OVER (ORDER BY node COLLATE "C") AS id, bool_or(is_problem) AS is_problem,
               concat_ws('<br>', concat(node[1], ' ', acemq._mermaid_text(node[2])),
                         string_agg(note, ', ' ORDER BY note)) AS label
        FROM (SELECT * FROM acemq._diagram_nodes()
              UNION ALL SELECT source, NULL, false FROM edges
              UNION ALL SELECT target, NULL, false FROM edges) mentions
        GROUP BY node),
    links AS (
        SELECT row_number() OVER (ORDER BY s.id, t.id, e.label COLLATE "C") - 1 AS id, s.id AS source, t.id AS target,
               nullif(concat_ws('<br>', e.label, problem), '') AS label, problem
        FROM edges e JOIN nodes s ON s.node = source JOIN nodes t ON t.node = target)
    SELECT concat_ws(E'\n    ', 'flowchart LR', string_agg(line, E'\n    ' ORDER BY part, id))
    FROM (SELECT 1, id, format(CASE node[1] WHEN 'exchange' THEN 'n%s{{"%s"}}' WHEN 'queue' THEN 'n%s[("%s")]'
                                            WHEN 'function' THEN 'n%s[["%s"]]' ELSE 'n%s("%s")' END, id, label) FROM nodes
          UNION ALL SELECT 2, id, format('n%s -->%s n%s', source, '|"' || label || '"|', target) FROM links
          UNION ALL SELECT 3, id, format('style n%s fill:#fdd,stroke:#c00,color:#000', id) FROM nodes WHERE is_problem
          UNION ALL SELECT 4, id, format('linkStyle %s stroke:#c00', id) FROM links WHERE problem IS NOT NULL
         ) AS lines (part, id, line)
$$;
COMMENT ON FUNCTION acemq.diagram IS 'exchanges, bindings, queues, consumers, handlers and sagas as a Mermaid flowchart, problems in red';
-- All that the program acemq-relay calls, in the extension and in the plain SQL install.  They are the batch forms
-- of outbox_claim() and its reports, use the same leases, and expect READ COMMITTED.
--
-- The outbox grows and shrinks faster than its statistics, so the functions that read it fix their plans.

-- sql/managed/ replaces the first three.
CREATE OR REPLACE FUNCTION acemq._relay_settings(
    OUT max_attempts integer, OUT retry_delay interval, OUT retry_delay_max interval, OUT outbox_retention interval)
LANGUAGE sql STABLE AS $$
    SELECT current_setting('acemq.max_attempts')::integer, current_setting('acemq.retry_delay')::interval,
           current_setting('acemq.retry_delay_max')::interval, current_setting('acemq.outbox_retention')::interval
$$;
COMMENT ON FUNCTION acemq._relay_settings IS 'internal: the settings for retries and retention';

-- It also loads the library, which defines the settings.
CREATE OR REPLACE FUNCTION acemq._relay_check_allowed() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- Another owner's triggers would run with the privileges of these functions.
    IF EXISTS (SELECT FROM pg_class
               WHERE oid IN ('acemq.outbox'::regclass, 'acemq.identity'::regclass, 'acemq.idempotency'::regclass)
                 AND NOT pg_has_role(relowner, current_user, 'USAGE')) THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'acemq-relay cannot serve tables that were transferred',
            HINT = 'Return the tables to the owner of the extension.';
    ELSIF acemq._read_setup() @> '{"preloaded": true, "relay_on": true}' THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the relay in the server serves this database',
            HINT = 'Stop acemq-relay, or turn acemq.relay off for this database and call acemq.worker_restart().';
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_check_allowed IS 'internal: raises an error unless acemq-relay may serve this database';

CREATE OR REPLACE FUNCTION acemq._relay_record(relay text, status jsonb, counters jsonb) RETURNS void LANGUAGE sql AS $$ SELECT $$;
COMMENT ON FUNCTION acemq._relay_record IS 'internal: keeps a heartbeat for acemq.status, in the plain SQL install only';

CREATE OR REPLACE FUNCTION acemq._own_identity(OUT system_identifier bigint, OUT database oid) LANGUAGE plpgsql STABLE AS $$
BEGIN
    SELECT s.system_identifier, d.oid INTO system_identifier, database
    FROM pg_control_system() s, pg_database d WHERE d.datname = current_database();
END $$;
COMMENT ON FUNCTION acemq._own_identity IS 'internal: the key of this database in acemq.identity';

CREATE OR REPLACE FUNCTION acemq._fence(OUT fenced boolean, OUT paused boolean) LANGUAGE plpgsql STABLE AS $$
BEGIN
    SELECT bool_or(own IS NULL) IS NOT FALSE, bool_or(i.paused AND own IS NOT NULL) IS TRUE INTO fenced, paused
    FROM acemq.identity i LEFT JOIN acemq._own_identity() own USING (system_identifier, database);
END $$;
COMMENT ON FUNCTION acemq._fence IS 'internal: whether this database is a copy, and whether relaying is paused';

CREATE OR REPLACE FUNCTION acemq._lane(ordering_key text, on_ladder boolean, exchange text, routing_key text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN ordering_key IS NOT NULL THEN 'ordering key ' || ordering_key
                WHEN on_ladder THEN 'exchange acemq.schedule'
                WHEN exchange <> '' THEN 'exchange ' || exchange
                ELSE 'queue ' || routing_key END
$$;
COMMENT ON FUNCTION acemq._lane IS 'internal: the name of a message''s lane';

-- Two claims that do not see each other's leases could not keep the order of a lane.  This lock lets readers and
-- writers pass, and takes no transaction id, so an idle poll writes nothing.
CREATE OR REPLACE FUNCTION acemq._begin_claim() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    LOCK acemq.identity IN SHARE UPDATE EXCLUSIVE MODE NOWAIT;
    -- A producer's commit may not be durable yet.  This one flushes past it, and waits for synchronous standbys.
    IF current_setting('synchronous_commit') IN ('off', 'local') THEN
        SET LOCAL synchronous_commit = on;
    END IF;
    RETURN true;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._begin_claim IS 'internal: makes this the only claiming transaction; false if there is another';

-- A truncate or a failover can set ids back.
CREATE OR REPLACE FUNCTION acemq._outbox_epoch() RETURNS text LANGUAGE sql STABLE AS $$
    SELECT concat_ws(' ', pg_relation_filenode('acemq.outbox'), extract(epoch FROM pg_postmaster_start_time()))
$$;
COMMENT ON FUNCTION acemq._outbox_epoch IS 'internal: changes when a bookmark becomes invalid';

-- Sent rows stay in the index until a vacuum.  So that claims need not read past them, the relay keeps a bookmark:
--
--   start     no message below this id is waiting, can be released, or can still be committed
--   issued    the sequence's value at some time, and
--   writers   the transactions that could then have taken an id
--   settled   the last such value whose writers have all ended
CREATE OR REPLACE FUNCTION acemq._advance_bookmark(INOUT bookmark jsonb) LANGUAGE plpgsql AS $$
DECLARE
    issued constant bigint := pg_sequence_last_value('acemq.outbox_id_seq');
    writers text[];
    any_prepared boolean; -- it may be an earlier writer under a new name
BEGIN
    SELECT coalesce(array_agg(virtualtransaction), '{}'), bool_or(pid IS NULL) INTO writers, any_prepared
    FROM pg_locks WHERE relation = 'acemq.outbox'::regclass AND mode = 'RowExclusiveLock';
    IF bookmark ->> 'epoch' IS DISTINCT FROM acemq._outbox_epoch() THEN
        bookmark := jsonb_build_object('epoch', acemq._outbox_epoch());
    END IF;
    IF (any_prepared OR bookmark -> 'writers' ?| writers) IS NOT TRUE THEN
        bookmark := bookmark || jsonb_build_object('settled', bookmark -> 'issued', 'issued', issued, 'writers', writers);
    END IF;
    bookmark := bookmark || jsonb_build_object('start', least(
        coalesce((bookmark ->> 'settled')::bigint, 0), issued,
        (SELECT id FROM acemq.outbox WHERE retired_at IS NOT NULL ORDER BY id LIMIT 1),
        (SELECT id FROM acemq.outbox
         WHERE (not_before IS NULL OR not_before <= created_at) AND retired_at IS NULL AND published_at IS NULL ORDER BY id LIMIT 1)));
END $$;
COMMENT ON FUNCTION acemq._advance_bookmark IS 'internal: finds the id at which claims can start';

-- The first rows in the order of publishing: by id, and a scheduled row as if it had been added when it became due.
CREATE OR REPLACE FUNCTION acemq._due_rows(at timestamptz, batch integer, except_ids bigint[], except_lanes jsonb, start bigint = NULL)
RETURNS TABLE (id bigint, ordering_key text, leased_by text, leased_until timestamptz, size integer, maybe_locked boolean)
LANGUAGE sql STABLE AS $$
    WITH pending AS NOT MATERIALIZED (
        SELECT id, ordering_key, leased_by, leased_until, created_at, not_before, xmax <> '0' AS maybe_locked,
               octet_length(body) + coalesce(pg_column_size(headers), octet_length(properties), 0) AS size
        FROM acemq.outbox
        WHERE retired_at IS NULL AND published_at IS NULL AND id NOT IN (SELECT unnest(except_ids))
          AND (except_lanes IS NULL OR NOT except_lanes ? acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key)))
    SELECT id, ordering_key, leased_by, leased_until, size, maybe_locked
    FROM ((SELECT *, max(created_at) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING) AS place FROM pending
           WHERE (not_before IS NULL OR not_before <= created_at) AND id >= coalesce(start, -9223372036854775807)
           ORDER BY id LIMIT batch)
          UNION ALL
          (SELECT *, not_before FROM pending
           WHERE not_before > created_at AND not_before <= at ORDER BY not_before, id LIMIT batch)) due
    ORDER BY place, id LIMIT batch
$$;
COMMENT ON FUNCTION acemq._due_rows IS 'internal: the next messages that are due, in order';

-- Unlike outbox_claim() it may return several rows of an ordering key, and it stops at another relay's lease.
-- Neither a busy key nor a second relay then makes it read the whole backlog.
--
--   holding   the rows that the relay has already.  Others with its name are from a claim whose answer was lost
--   stalled   those of them whose lanes are to be skipped
--
-- One row of nulls means that declarations have to be applied first.  managed/sender.c reads the columns by position.
CREATE OR REPLACE FUNCTION acemq._relay_claim(
    relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb)
RETURNS TABLE (
    id bigint, lane text, is_strict boolean, doubted boolean, leased_before boolean, now timestamptz,
    created_at timestamptz, due_at timestamptz, ladder_due_at timestamptz, message_id text, exchange text,
    routing_key text, content_type text, type text, version integer, correlation_id text, causation_id text, origin text,
    reply_to text, priority smallint, expiration text, persistent boolean, mandatory boolean, headers jsonb,
    properties bytea, body bytea)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' SET jit = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET enable_hashjoin = off SET enable_mergejoin = off AS $$
#variable_conflict use_column
DECLARE
    at constant timestamptz := clock_timestamp();
    start constant bigint := CASE WHEN bookmark ->> 'epoch' = acemq._outbox_epoch() THEN bookmark ->> 'start' END;
    held jsonb;
    locked_keys text[];
    ids bigint[];
    old_leases timestamptz[];
    due record;
BEGIN
    PERFORM acemq._relay_check_allowed();
    IF (SELECT fenced OR paused FROM acemq._fence()) OR NOT acemq._begin_claim() THEN
        RETURN;
    END IF;
    -- The relay has to see the warning of a commit that gave up waiting for a standby.
    SET LOCAL client_min_messages = warning;
    -- One that vanishes before the commit must not keep the lock.
    SET LOCAL tcp_user_timeout = '30s';
    SET LOCAL tcp_keepalives_idle = '10s';

    SELECT jsonb_object_agg(acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key), true) INTO held
    FROM (SELECT * FROM acemq.outbox WHERE next_attempt_at > at
          UNION ALL SELECT * FROM acemq.outbox WHERE id = ANY (stalled)) holders;
    FOR due IN SELECT * FROM acemq._due_rows(at, batch, holding, held, start) LOOP
        EXIT WHEN due.leased_until > at AND due.leased_by IS DISTINCT FROM relay OR max_bytes <= 0;
        CONTINUE WHEN due.ordering_key = ANY (locked_keys);
        IF due.maybe_locked THEN
            PERFORM FROM acemq.outbox WHERE id = due.id FOR UPDATE SKIP LOCKED;
            IF NOT FOUND THEN
                locked_keys := array_append(locked_keys, due.ordering_key);
                CONTINUE;
            END IF;
        END IF;
        ids := array_append(ids, due.id);
        old_leases := array_append(old_leases, due.leased_until);
        max_bytes := max_bytes - due.size;
    END LOOP;

    -- After the rows, so that it sees what was committed with them.
    IF EXISTS (SELECT FROM acemq.declaration WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result)) THEN
        RETURN NEXT;
    ELSIF ids IS NOT NULL THEN
        RETURN QUERY
        WITH leased AS (
            UPDATE acemq.outbox o SET leased_by = relay, leased_until = (SELECT clock_timestamp() + lease)
            FROM unnest(ids, old_leases) WITH ORDINALITY AS c (id, old_lease, place)
            WHERE o.id = c.id AND coalesce(retired_at, published_at) IS NULL
            RETURNING o.*, old_lease, place)
        SELECT id, acemq._lane(ordering_key, ladder_due_at > at, exchange, routing_key), ordering_key IS NOT NULL,
               next_attempt_at IS NOT NULL, old_lease IS NOT NULL, at, created_at, greatest(created_at, not_before),
               ladder_due_at, message_id, exchange, routing_key, content_type, type, version, correlation_id,
               causation_id, origin, reply_to, priority, expiration::text, persistent, mandatory,
               CASE WHEN reply_to <> '' AND jsonb_typeof(headers) = 'object' THEN headers - 'acemq-reply-to' ELSE headers END,
               properties, body
        FROM leased ORDER BY place;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._relay_claim IS 'internal: leases a batch of messages to acemq-relay';

-- Ends leases.  The last three arguments describe the rows that were not published, with these outcomes:
--
--   failed      costs an attempt
--   timed out   holds its lane for a while, at no cost
--   unknown     keeps an expired lease, which tells outbox_cancel() that the broker may have it
--   unsent      is as it was before the claim
--   postponed   cannot go onto the ladder now, and waits in the table until it is due or twice as old
CREATE OR REPLACE FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' SET jit = off
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET enable_bitmapscan = off
SET enable_hashjoin = off SET enable_mergejoin = off AS $$
DECLARE
    at constant timestamptz := clock_timestamp();
    s record;
BEGIN
    PERFORM acemq._relay_check_allowed();
    SELECT * INTO s FROM acemq._relay_settings();
    IF s.outbox_retention > '0' THEN
        UPDATE acemq.outbox SET published_at = at, next_attempt_at = NULL, leased_until = NULL, leased_by = NULL
        WHERE id = ANY (published) AND leased_by = relay;
    ELSE
        DELETE FROM acemq.outbox WHERE id = ANY (published) AND leased_by = relay;
    END IF;
    IF cardinality(ids) = 0 THEN
        RETURN;
    END IF;
    UPDATE acemq.outbox o
    SET leased_by = NULL,
        leased_until = CASE WHEN outcome IN ('timed out', 'unknown') THEN at END,
        attempts = attempts + (outcome = 'failed')::integer,
        last_error = coalesce(nullif(reason, ''), last_error),
        not_before = CASE WHEN outcome <> 'postponed' THEN not_before
                          ELSE least(ladder_due_at, at + least(greatest(at - created_at, '100 ms'), '1 min')) END,
        (retired_at, next_attempt_at) = (
            SELECT CASE WHEN retires THEN at END,
                   CASE WHEN retires THEN NULL
                        WHEN outcome NOT IN ('failed', 'timed out') THEN next_attempt_at
                        ELSE at + make_interval(secs => least(extract(epoch FROM s.retry_delay) * 2 ^ least(attempts, 40),
                                                              extract(epoch FROM s.retry_delay_max))) END
            FROM (SELECT outcome = 'failed' AND attempts + 1 >= s.max_attempts) AS verdict (retires))
    FROM unnest(ids, outcomes, reasons) AS r (id, outcome, reason)
    WHERE o.id = r.id AND o.leased_by = relay;
END $$;
COMMENT ON FUNCTION acemq._relay_report IS 'internal: records what became of the messages that acemq-relay has leased';

CREATE OR REPLACE FUNCTION acemq._relay_heartbeat(
    program_version text, relay text, lease interval, holding bigint[], status text[], counters text[],
    OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' SET jit = off
SET enable_seqscan = off SET enable_sort = off AS $$
DECLARE
    installed constant text := substring(acemq.version() FROM 'SQL ([^ ]+)');
BEGIN
    IF substring(installed FROM '^[0-9]+[.][0-9]+') IS DISTINCT FROM substring(program_version FROM '^[0-9]+[.][0-9]+') THEN
        RAISE object_not_in_prerequisite_state USING HINT = 'Update the older of the two.',
            MESSAGE = format('acemq-relay %s does not fit schema version %s', program_version, installed);
    END IF;
    PERFORM acemq._relay_check_allowed();
    bookmark := acemq._advance_bookmark(bookmark::jsonb);
    UPDATE acemq.outbox SET leased_until = clock_timestamp() + lease
    WHERE id = ANY (holding) AND leased_by = relay AND leased_until < clock_timestamp() + lease / 2;
    PERFORM acemq._relay_record(relay, jsonb_object(status), jsonb_object(counters)) WHERE status IS NOT NULL;
    SELECT f.*, own.database INTO fenced, paused, database FROM acemq._fence() f, acemq._own_identity() own;
END $$;
COMMENT ON FUNCTION acemq._relay_heartbeat IS 'internal: checks the version of acemq-relay, renews its leases and records its state';

CREATE OR REPLACE FUNCTION acemq._relay_purge() RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
DECLARE
    batch constant integer := 1000;
    claims bigint;
    messages bigint;
BEGIN
    PERFORM acemq._relay_check_allowed();
    DELETE FROM acemq.idempotency WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.idempotency WHERE expires_at <= now() ORDER BY expires_at LIMIT batch FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS claims = ROW_COUNT;
    DELETE FROM acemq.outbox WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM acemq.outbox WHERE published_at < now() - (SELECT outbox_retention FROM acemq._relay_settings())
        ORDER BY published_at LIMIT batch FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS messages = ROW_COUNT;
    RETURN batch IN (claims, messages);
END $$;
COMMENT ON FUNCTION acemq._relay_purge IS 'internal: removes a batch of expired keys and published messages; true if there may be more';

-- `source` is the type of an exchange, or the exchange of a binding.  Unbinds come last, so that replacing a binding
-- leaves no gap.
CREATE OR REPLACE FUNCTION acemq._relay_declarations(also_applied boolean)
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb, to_exchange boolean)
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' SET jit = off AS $$
    SELECT d.revision::text, q.method, q.name, q.source, q.routing_key, q.arguments, f.destination IS NOT NULL
    FROM acemq.declaration d LEFT JOIN acemq.declaration_result r USING (revision),
         jsonb_to_record(definition) AS f (type text, dead_letter boolean, queue text, destination text, exchange text,
                                           routing_key text, bound boolean, arguments jsonb),
         jsonb_extract_path_text(f.arguments, 'x-dead-letter-exchange') dlx,
         jsonb_extract_path_text(f.arguments, 'x-dead-letter-routing-key') dlq,
         LATERAL (VALUES (1, f.dead_letter, 'exchange', dlx, 'direct', NULL, NULL),
                         (2, f.dead_letter, 'queue', dlq, NULL, NULL, NULL),
                         (3, f.dead_letter, 'bind', dlq, dlx, dlq, NULL),
                         (4, kind <> 'binding', kind, d.name, f.type, NULL, f.arguments),
                         (5, f.bound, 'bind', coalesce(f.queue, f.destination), f.exchange, f.routing_key, f.arguments),
                         (6, NOT f.bound, 'unbind', coalesce(f.queue, f.destination), f.exchange, f.routing_key, f.arguments))
             AS q (step, needed, method, name, source, routing_key, arguments)
    WHERE needed AND (also_applied OR r.revision IS NULL OR r.error IS NOT NULL)
    ORDER BY step, kind, d.name
$$;
COMMENT ON FUNCTION acemq._relay_declarations IS 'internal: the requests to the broker that declarations stand for, in order';

CREATE OR REPLACE FUNCTION acemq._relay_declared(revisions uuid[], errors text[]) RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
    INSERT INTO acemq.declaration_result AS r (revision, error)
    SELECT DISTINCT ON (revision) revision, nullif(error, '')
    FROM unnest(revisions, errors) WITH ORDINALITY AS a (revision, error, n) ORDER BY revision, error = '', n
    ON CONFLICT (revision) DO UPDATE SET error = excluded.error WHERE r.error IS DISTINCT FROM excluded.error;

    DELETE FROM acemq.declaration WHERE revision = ANY (ARRAY(
        SELECT revision FROM acemq.declaration d JOIN acemq.declaration_result USING (revision)
        WHERE definition @> '{"bound": false}' AND error IS NULL FOR UPDATE OF d SKIP LOCKED));
    DELETE FROM acemq.declaration_result WHERE revision NOT IN (SELECT revision FROM acemq.declaration);
$$;
COMMENT ON FUNCTION acemq._relay_declared IS 'internal: records the broker''s answers to those requests; an empty error is none';

CREATE OR REPLACE FUNCTION acemq._relay_drops(exchange text) RETURNS boolean
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '1s' AS $$
    SELECT definition ->> 'unroutable' = 'drop' FROM acemq.declaration WHERE kind = 'exchange' AND name = exchange
$$;
COMMENT ON FUNCTION acemq._relay_drops IS 'internal: whether an exchange was declared to drop unroutable messages';
CREATE OR REPLACE FUNCTION acemq.worker_restart() RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL RESTRICTED
    AS 'MODULE_PATHNAME', 'acemq_worker_restart';
COMMENT ON FUNCTION acemq.worker_restart() IS
    'ends the worker of this database, a new one starts at once and reads settings made with ALTER DATABASE; true if one was running';
CREATE OR REPLACE FUNCTION acemq.version() RETURNS text
    LANGUAGE c STABLE PARALLEL SAFE
    AS 'MODULE_PATHNAME', 'acemq_version';
COMMENT ON FUNCTION acemq.version() IS 'version of the library and of the SQL objects';
CREATE OR REPLACE FUNCTION acemq._extension_created() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_extension_created';
COMMENT ON FUNCTION acemq._extension_created() IS
    'internal: takes back what default privileges have granted, and has the launcher look at this database when the transaction commits';
-- Privilege sets.  They are ordinary grants: nothing records who holds a set but the objects' access lists.

-- Members are listed by name, so that all overloads belong to the set; a name that does not exist is skipped.
-- A role holds a set if it was granted the marker, a member that is in no other set with that privilege.
CREATE OR REPLACE FUNCTION acemq._privilege_sets() RETURNS TABLE (access text, privilege text, member text, is_marker boolean)
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ -- embedded
    SELECT access, privilege, member, member IS NOT DISTINCT FROM marker AS is_marker
    FROM (VALUES
        ('producer', 'EXECUTE', 'outbox_add', '{
            outbox_add, outbox_add_bytes, outbox_add_raw,
            outbox_trigger, outbox_cancel, outbox_sweep, schedule_at, schedule_in,
            slip_start, pipeline_start, saga_start, saga_wait, saga_cancel, partition, partitioned_routing_key,
            accept, retry, reject, park, make_message, version}'::text[]),

        ('consumer', 'EXECUTE', 'consumer_create', '{
            consumer_create, consumer_alter, consumer_pause, consumer_resume, consumer_drop, consumer_seek,
            _consumer_stats, slip, saga_define, saga_drop, _saga_handle, _saga_begin_step, _saga_end_step,
            accept, retry, reject, park, make_message, version}'),
        ('consumer', 'SELECT', NULL, '{consumers, sagas}'),

        ('topology', 'EXECUTE', 'declare_exchange', '{
            declare_exchange, declare_queue, declare_stream, declare_pipeline,
            bind, unbind, bind_exchange, unbind_exchange, undeclare,
            topology_wait, version}'),
        ('topology', 'SELECT', NULL, '{topology}'),

        ('requester', 'EXECUTE', 'request', '{request, request_bytes, version}'),

        ('stores', 'EXECUTE', 'idempotency_claim', '{
            idempotency_claim, idempotency_first_time, idempotency_confirm, idempotency_forget, idempotency_confirmed,
            schema_register, schema_latest, schema_by_id, schema_versions, schema_check, avro_encode, avro_decode,
            claim_check_put, claim_check_get, claim_check_delete, claim_check_encode, claim_check_decode,
            claim_check_key, partition, partitioned_routing_key, version}'),

        ('operator', 'EXECUTE', 'relay_pause', '{
            relay_pause, relay_resume, worker_restart,
            outbox_cancel, outbox_sweep, outbox_release, outbox_release_all, outbox_discard, outbox_purge,
            outbox_claim, outbox_mark_published, outbox_mark_failed,
            _relay_claim, _relay_report, _relay_heartbeat, _relay_purge, _relay_declarations, _relay_declared, _relay_drops,
            idempotency_purge, schema_import, schema_set_compatibility, claim_check_purge,
            consumer_pause, consumer_resume, _consumer_stats, queue_info, peek, replay, slip,
            saga_wait, saga_cancel, saga_retry, saga_purge,
            doctor, diagram, _status, _metrics, version}'),
        ('operator', 'SELECT', NULL, '{outbox_pending, outbox_retired, status, metrics, consumers, topology, sagas}'),

        ('tester', 'EXECUTE', 'test_messages', '{
            test_messages, test_reset, accept, retry, reject, park, make_message, version}'),

        ('tables', 'INSERT, UPDATE, DELETE', 'idempotency', '{idempotency, schema_registry, schema_registry_seq}'),
        ('tables', 'SELECT', NULL, '{idempotency, schema_registry, schema_registry_seq}'),

        -- What pg_dump reads: the tables marked for it, or all of them where acemq is not an extension.
        ('backup', 'SELECT', 'identity', ARRAY(
            SELECT relname::text FROM pg_class c LEFT JOIN pg_extension ON extname = 'acemq'
            WHERE relnamespace = 'acemq'::regnamespace AND coalesce(c.oid = ANY (extconfig), relkind IN ('r', 'S')))),

        -- Granted and revoked together with all other sets.
        ('admin', 'EXECUTE', 'grant_access', '{grant_access, revoke_access}')
    ) AS sets (access, privilege, marker, members), unnest(members) member
$$;
COMMENT ON FUNCTION acemq._privilege_sets IS 'internal: the members of each privilege set';

CREATE OR REPLACE FUNCTION acemq._grantable_objects()
RETURNS TABLE (key text, kind text, name text, member text, owner oid, acl aclitem[])
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$ -- embedded
    SELECT tableoid || '/' || oid AS key, 'SCHEMA' AS kind, nspname::text AS name, NULL AS member,
           nspowner AS owner, nspacl AS acl
    FROM pg_namespace WHERE nspname = 'acemq'
    UNION ALL
    SELECT tableoid || '/' || oid, 'TABLE', oid::regclass::text, relname::text, relowner, relacl
    FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'v', 'S')
    UNION ALL
    SELECT tableoid || '/' || oid, 'ROUTINE', oid::regprocedure::text, proname::text, proowner, proacl
    FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
    UNION ALL
    SELECT tableoid || '/' || oid, 'TYPE', oid::regtype::text, NULL, typowner, typacl
    FROM pg_type WHERE typnamespace = 'acemq'::regnamespace
$$;
COMMENT ON FUNCTION acemq._grantable_objects IS 'internal: the schema and its objects, as GRANT names them';

CREATE OR REPLACE FUNCTION acemq._access_check_call(role name, access text, function_name text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    valid constant text[] := ARRAY(SELECT s.access FROM acemq._privilege_sets() s WHERE is_marker);
BEGIN
    IF role IS NULL OR access IS NULL THEN
        RAISE null_value_not_allowed USING HINT = 'Pass a role and a privilege set.',
            MESSAGE = format('argument "%s" must not be null', CASE WHEN role IS NULL THEN 'role' ELSE 'access' END);
    ELSIF lower(access COLLATE "C") <> ALL (valid) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('unrecognized value for argument "access": "%s"', access),
            HINT = format('Valid values: "%s".', array_to_string(valid, '", "'));
    END IF;
    PERFORM quote_ident(role)::regrole; -- also refuses "public"
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING HINT = 'Call it on the primary, in a read-write transaction.',
            MESSAGE = format('cannot execute acemq.%s() in a read-only transaction', function_name);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._access_check_call IS 'internal: raises the errors of grant_access and revoke_access';

-- SECURITY DEFINER is safe where the tables were transferred: GRANT runs no code of their owner.
CREATE OR REPLACE FUNCTION acemq.grant_access(role name, access text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    wanted constant text := lower(access COLLATE "C");
    command text;
BEGIN
    PERFORM acemq._access_check_call(role, access, 'grant_access');
    FOR command IN
        SELECT DISTINCT format('GRANT %s ON %s %s TO %I', privilege, kind, name, role)
        FROM acemq._privilege_sets() s JOIN acemq._grantable_objects() USING (member)
        WHERE (privilege = 'EXECUTE') = (kind = 'ROUTINE') AND wanted IN (s.access, 'admin')
    LOOP
        EXECUTE command;
    END LOOP;
    EXECUTE format('GRANT USAGE ON SCHEMA acemq TO %I', role);
END
$$;
COMMENT ON FUNCTION acemq.grant_access(name, text) IS
    'grants a role a privilege set (producer, consumer, topology, requester, stores, operator, tester, tables, backup, admin); revoke_access() has to come before DROP ROLE';

-- An owner keeps its privileges, and the outbox's owner the schema: acemq's own statements run with them.
CREATE OR REPLACE FUNCTION acemq.revoke_access(role name, access text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    unwanted constant text := lower(access COLLATE "C");
    role_id constant oid := to_regrole(quote_ident(role));
    command text;
BEGIN
    PERFORM acemq._access_check_call(role, access, 'revoke_access');
    FOR command IN
        WITH members AS (
            SELECT *, unwanted IN (s.access, 'admin') AS is_revoked
            FROM acemq._privilege_sets() s JOIN acemq._grantable_objects() USING (member)
            WHERE (privilege = 'EXECUTE') = (kind = 'ROUTINE')),
        kept_sets AS (
            SELECT m.access FROM members m, aclexplode(acl)
            WHERE is_marker AND NOT is_revoked AND grantee = role_id AND starts_with(privilege, privilege_type))
        SELECT format('REVOKE %s ON %s %s FROM %I', privilege, kind, name, role)
        FROM members m WHERE owner <> role_id
        GROUP BY privilege, kind, name HAVING bool_or(is_revoked) AND NOT bool_or(m.access IN (TABLE kept_sets))
        UNION ALL
        SELECT format('REVOKE USAGE ON SCHEMA acemq FROM %I', role)
        FROM pg_class WHERE oid = 'acemq.outbox'::regclass AND relowner <> role_id AND NOT EXISTS (TABLE kept_sets)
    LOOP
        EXECUTE command;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq.revoke_access(name, text) IS
    'revokes a privilege set, except what the role''s other sets need';
-- A role that could run pg_dump still can after the dump of an earlier release is restored.
--
-- Such a dump grants only the tables that its release had, and pg_dump fails unless it can read the newer ones too.
-- A restore runs its grants last, so only an event trigger can complete the set.  Other sets need no help, because
-- no released function or view needs a grant on a newer object.
CREATE OR REPLACE FUNCTION acemq._restore_backup_access() RETURNS event_trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    role name;
BEGIN
    -- Every script of pg_dump and every session of pg_restore sets row_security off.
    IF current_setting('row_security')::boolean
       OR NOT EXISTS (SELECT FROM pg_roles WHERE rolname = current_user AND rolsuper) THEN
        RETURN;
    ELSIF TG_EVENT = 'ddl_command_start' THEN
        -- The jobs of a parallel restore take turns, so that the last grant sees all the others.
        PERFORM pg_advisory_xact_lock('pg_namespace'::regclass::int, 'acemq'::regnamespace::int);
        RETURN;
    ELSIF NOT EXISTS (SELECT FROM pg_event_trigger_ddl_commands() WHERE object_type IN ('TABLE', 'SEQUENCE')) THEN
        RETURN;
    END IF;

    -- Exactly the tables of a release: a role that was denied one of them gains nothing.
    FOR role IN
        WITH added (release, tables) AS (VALUES
            (1, '{identity, outbox, outbox_id_seq, idempotency, schema_registry, schema_registry_seq, claim_check}'::name[]),
            (2, '{consumer, consumer_position, declaration, saga, saga_run}'))
        SELECT pg_get_userbyid(grantee)
        FROM pg_extension JOIN pg_class c ON c.oid = ANY (extconfig), aclexplode(relacl)
        WHERE extname = 'acemq' AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner)
        GROUP BY grantee, extconfig
        HAVING count(DISTINCT relname) < cardinality(extconfig) AND array_agg(DISTINCT relname ORDER BY relname) IN (
            SELECT ARRAY(SELECT unnest(tables) FROM added WHERE release <= last.release ORDER BY 1) FROM added last)
    LOOP
        EXECUTE format('GRANT SELECT ON %s TO %I', array_to_string(extconfig::regclass[], ', '), role)
        FROM pg_extension WHERE extname = 'acemq';
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._restore_backup_access IS 'internal: completes the set backup while an older dump is restored';

CREATE EVENT TRIGGER acemq_before_grant ON ddl_command_start WHEN TAG IN ('GRANT')
    EXECUTE FUNCTION acemq._restore_backup_access();
CREATE EVENT TRIGGER acemq_after_grant ON ddl_command_end WHEN TAG IN ('GRANT')
    EXECUTE FUNCTION acemq._restore_backup_access();
-- Some restore with session_replication_role = replica.
ALTER EVENT TRIGGER acemq_before_grant ENABLE ALWAYS;
ALTER EVENT TRIGGER acemq_after_grant ENABLE ALWAYS;
COMMENT ON EVENT TRIGGER acemq_before_grant IS 'serializes the grants of a parallel restore';
COMMENT ON EVENT TRIGGER acemq_after_grant IS 'lets a restored backup role read the tables that are newer than the dump';
-- Close the new objects, then grant them to the roles that hold their privilege set.
CREATE OR REPLACE FUNCTION acemq._extension_updated(old_objects text[]) RETURNS void
    LANGUAGE c STRICT
    AS 'MODULE_PATHNAME', 'acemq_extension_updated';
SELECT acemq._extension_updated(array_agg(object)) FROM acemq._before_update;
DROP FUNCTION acemq._extension_updated;
DROP TABLE acemq._before_update;
