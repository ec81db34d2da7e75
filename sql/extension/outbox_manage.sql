-- Taking a message back, waiting until the outbox is sent, and pausing the relay.
--
-- These functions switch to the privileges of the table's owner only while they access it, so none is SECURITY DEFINER.
-- A NULL where a value is needed is an error, 22004, that names the argument.

-- acemq.outbox_cancel: take a message back.
--
--   message_id   as outbox_add() returned it
--
-- True: the message was not published and never will be, unless this
-- transaction rolls back.  False: there is no such message, or the relay has
-- fetched it, or it has been published.  A message that failed and is not on its way
-- right now can be cancelled, a retired one too.
--
-- Messages with an id of the caller's, with not_before, and retired ones are
-- found by an index; if there is none the waiting ones are read.  Waits while
-- another transaction that cancels the same message is open.
CREATE OR REPLACE FUNCTION acemq.outbox_cancel(message_id text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_cancel';
COMMENT ON FUNCTION acemq.outbox_cancel(text) IS
    'removes an unsent message from the outbox. Returns false if it is unknown or may already have been sent';

-- acemq.outbox_sweep: wake the relay and wait until everything is sent.
--
--   timeout   how long to wait at most; 0 looks once
--
-- Waits for what was committed and due when it was called, as seen with
-- snapshots taken then and later, also in a REPEATABLE READ transaction.  Rows of the
-- calling transaction do not count, nor do those that are not due yet.  Returns how
-- many there were.  A lost connection is waited out.
--
--   22023   timeout is negative, infinite or over 100 years
-- It asks the worker to try to connect now if it is not connected, and a change of what
-- keeps it from relaying, committed or reloaded just before the call, has 3 s to arrive there.
--
--   AQ003   no relay runs: library not preloaded, standby, paused, fenced, no URL, no worker for 5 s
--   AQ004   the broker refuses the login, or not everything was sent, or read, in time
--   AQ005   a message it waits for has failed; the error says why
CREATE OR REPLACE FUNCTION acemq.outbox_sweep(timeout interval DEFAULT '10 s') RETURNS bigint
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_sweep';
COMMENT ON FUNCTION acemq.outbox_sweep(interval) IS
    'waits until all messages that are committed and due have been sent, and returns how many it waited for';

-- acemq.relay_pause, acemq.relay_resume: stop and start relaying here.
--
-- Takes effect when the transaction commits, and survives a restart.  What is on its
-- way to the broker when relaying is paused is still confirmed.  Resuming
-- also says that this database may send messages if it is a copy of another one; a
-- NOTICE says so if the worker does not relay all the same, because acemq.relay is off.
CREATE OR REPLACE FUNCTION acemq.relay_pause() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_relay_pause';
COMMENT ON FUNCTION acemq.relay_pause() IS
    'stops relaying in this database until relay_resume() is called, even across a restart';

CREATE OR REPLACE FUNCTION acemq.relay_resume() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_relay_resume';
COMMENT ON FUNCTION acemq.relay_resume() IS
    'starts relaying in this database again, or allows a fenced copy to use the broker';

-- A dump restored into its own database brings a row that is there already.
CREATE OR REPLACE FUNCTION acemq._identity_insert() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_insert';
COMMENT ON FUNCTION acemq._identity_insert() IS 'internal: takes a row of acemq.identity that is there already for the same one';
