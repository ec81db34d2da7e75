-- A token that tells whether a row is still what a person has seen: see dead_letter_change.sql.
-- The default is set in a second step, so that the rows that exist are not rewritten.

ALTER TABLE acemq.dead_letter ADD COLUMN token uuid;
ALTER TABLE acemq.dead_letter ALTER COLUMN token SET DEFAULT pg_catalog.gen_random_uuid();

COMMENT ON COLUMN acemq.dead_letter.token IS
    'is replaced whenever the message fails, is postponed or is repaired; null if that has not happened since 5.0.0';
