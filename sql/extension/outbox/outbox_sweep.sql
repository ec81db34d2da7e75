-- Waiting until the outbox is sent.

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
