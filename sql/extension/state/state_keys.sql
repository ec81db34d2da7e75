-- The trigger that state_define() puts on each table.  PostgreSQL checks EXECUTE when the trigger is
-- created, not when it fires, so a role that writes the table needs no privilege of ours.
CREATE OR REPLACE FUNCTION acemq._state_keys() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_state_keys';
COMMENT ON FUNCTION acemq._state_keys() IS
    'internal: sends the keys of a changed row to the consumer of a published view';
