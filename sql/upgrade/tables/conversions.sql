-- See sql/upgrade/functions/dead_letters.sql.

CREATE FUNCTION acemq._old_dead_letter_arrives() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER convert_old BEFORE INSERT ON acemq.dead_letter
    FOR EACH ROW WHEN (NEW.payload_version IS NULL AND NEW.kind <> 'retried')
    EXECUTE FUNCTION acemq._old_dead_letter_arrives();
ALTER TABLE acemq.dead_letter ENABLE ALWAYS TRIGGER convert_old;
COMMENT ON TRIGGER convert_old ON acemq.dead_letter IS
    'fills in the columns that a row from the dump of an earlier release lacks';
