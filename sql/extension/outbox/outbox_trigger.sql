-- Row changes as messages.  PostgreSQL checks EXECUTE when the trigger is created,
-- not when it fires, so a role that writes the table needs no privilege of ours.
CREATE OR REPLACE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_trigger';
COMMENT ON FUNCTION acemq.outbox_trigger() IS
    'adds a message for each change, as an AFTER trigger. The trigger takes the exchange, a routing key prefix and the columns to send';
