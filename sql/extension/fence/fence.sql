-- The triggers and the reader of acemq.identity, which tells a database from its copies.
--
-- Like those of the outbox and the schema registry, the triggers keep the extension working when a table is changed directly,
-- as test cleaners do.  They fire ALWAYS, because those often set session_replication_role.

CREATE OR REPLACE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_truncate';
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';

-- A dump restored into its own database brings a row that is there already.
CREATE OR REPLACE FUNCTION acemq._identity_insert() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_insert';
COMMENT ON FUNCTION acemq._identity_insert() IS 'internal: takes a row of acemq.identity that is there already for the same one';

-- Unlike _fence(), it reads acemq.identity as the owner of that table.
CREATE OR REPLACE FUNCTION acemq._is_fenced() RETURNS boolean
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_identity_fenced';
COMMENT ON FUNCTION acemq._is_fenced IS 'internal: whether this database is a copy';
