-- What sql/common/outbox/outbox_claim.sql and its neighbours need from the extension.

CREATE OR REPLACE FUNCTION acemq._outbox_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_changed';
COMMENT ON FUNCTION acemq._outbox_changed() IS 'internal: has the worker count the outbox again after a direct change';

-- Those functions are SECURITY DEFINER, and the outbox may have been transferred to another role, whose triggers and
-- index expressions must not run as a superuser.  So they pass each statement on the table to this function.  It
-- also takes a fresh snapshot at every isolation level.  The statement cannot call acemq's functions.
CREATE OR REPLACE FUNCTION acemq._on_outbox(query text, arguments jsonb) RETURNS SETOF record
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_on_outbox';
COMMENT ON FUNCTION acemq._on_outbox IS 'internal: runs a statement as the owner of the outbox, with the arguments as its $1';

-- It is called for every message, and _on_outbox() would take twice as long.
CREATE OR REPLACE FUNCTION acemq._settle_leased(id bigint, relay text) RETURNS boolean
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_settle_leased';
COMMENT ON FUNCTION acemq._settle_leased IS 'internal: deletes a published message, or keeps it as such; false if the lease is not held';

--   pending, retired   how these counts change
--   send_again         the worker has read past these rows, and must return to them
CREATE OR REPLACE FUNCTION acemq._outbox_note(ids bigint[], pending bigint, retired bigint, send_again boolean) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_outbox_note';
COMMENT ON FUNCTION acemq._outbox_note IS 'internal: tells the worker at commit that these rows have changed';

-- The worker takes a row without a write, so a lock on the row does not show that the worker has it.
CREATE OR REPLACE FUNCTION acemq._outbox_not_fetched(locked bigint[]) RETURNS bigint[]
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_outbox_not_fetched';
COMMENT ON FUNCTION acemq._outbox_not_fetched IS 'internal: those of the locked rows that the worker does not hold in memory';

CREATE OR REPLACE FUNCTION acemq._outbox_lock_forgotten(message_id text) RETURNS bigint[]
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_outbox_lock_forgotten';
COMMENT ON FUNCTION acemq._outbox_lock_forgotten IS
    'internal: locks the rows of a message that the worker may have sent before the server started';

CREATE OR REPLACE FUNCTION acemq._may_hold_lanes() RETURNS boolean
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_may_hold_lanes';
COMMENT ON FUNCTION acemq._may_hold_lanes IS 'internal: false if the worker knew of no held lane a second ago';

CREATE OR REPLACE FUNCTION acemq._check_may_claim() RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_check_may_claim';
COMMENT ON FUNCTION acemq._check_may_claim IS 'internal: raises an error unless outbox_claim() may lease messages';

CREATE OR REPLACE FUNCTION acemq._check_stored_headers(headers jsonb) RETURNS void
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_check_stored_headers';
COMMENT ON FUNCTION acemq._check_stored_headers IS 'internal: raises an error if the headers of a row cannot be sent';

-- It avoids the rungs that the scheduler has found to be declared wrongly.
CREATE OR REPLACE FUNCTION acemq._rung_for(due_at timestamptz, at timestamptz) RETURNS text
    LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_rung_for';
COMMENT ON FUNCTION acemq._rung_for IS 'internal: the queue of the ladder in which a message waits next';

CREATE OR REPLACE FUNCTION acemq._worker_sends() RETURNS boolean
    LANGUAGE sql STABLE AS $$ SELECT acemq._setting('acemq.relay')::boolean $$;
COMMENT ON FUNCTION acemq._worker_sends IS 'internal: whether the relay in the server is turned on';
