-- Triggers that keep the extension working when its tables are changed directly,
-- as test cleaners do.  ALWAYS, because those often set session_replication_role.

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

-- Members of pg_write_all_data may write every table, and the rows of these decide which functions run as which role.

CREATE OR REPLACE FUNCTION acemq._consumer_guard() RETURNS trigger LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_consumer_guard';
COMMENT ON FUNCTION acemq._consumer_guard IS 'internal: lets only superusers write a table directly';
