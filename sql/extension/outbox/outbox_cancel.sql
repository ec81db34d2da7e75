-- Taking a message back.
--
-- This function, outbox_sweep(), relay_pause() and relay_resume() switch to the privileges of the table's owner only while
-- they access it, so none is SECURITY DEFINER.  A NULL where a value is needed is an error, 22004, that names the argument.

-- acemq.outbox_cancel: take a message back.
--
--   message_id   as outbox_add() returned it
--
-- True: the message was not published and never will be, unless this
-- transaction rolls back.  False: there is no such message, or the relay has
-- fetched it, or it has been published.  A message that failed and is not on its way
-- right now can be cancelled, a retired one too.  One that was due before the
-- server started counts as fetched until its next attempt fails.
--
-- Messages with an id of the caller's, with not_before, and retired ones are
-- found by an index; if there is none, and the id looks like a generated one, the
-- whole outbox is read.  Waits while another transaction that cancels the same
-- message is open.
CREATE OR REPLACE FUNCTION acemq.outbox_cancel(message_id text) RETURNS boolean
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_cancel';
COMMENT ON FUNCTION acemq.outbox_cancel(text) IS
    'removes an unsent message from the outbox. Returns false if it is unknown or may already have been sent';

CREATE OR REPLACE FUNCTION acemq._cancel_by_caller_id(message_id text) RETURNS boolean
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_cancel_by_caller_id';
COMMENT ON FUNCTION acemq._cancel_by_caller_id IS
    'internal: outbox_cancel() for an id that the caller gave, which needs only an index';
