-- Old dead letters get a stored group at the end of the upgrade: see _convert_rows().

DROP INDEX acemq.dead_letter_old_error_group;

CREATE FUNCTION acemq._old_dead_letter_arrives() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER convert_old BEFORE INSERT ON acemq.dead_letter
    FOR EACH ROW WHEN (NEW.payload_version IS NULL AND NEW.kind <> 'retried')
    EXECUTE FUNCTION acemq._old_dead_letter_arrives();
ALTER TABLE acemq.dead_letter ENABLE ALWAYS TRIGGER convert_old;
COMMENT ON TRIGGER convert_old ON acemq.dead_letter IS
    'fills in the columns that a row from the dump of an earlier release lacks';

COMMENT ON COLUMN acemq.consumer.given_options IS
    'the names of the options that the user gave, except run_as; null if they were not recorded';
COMMENT ON COLUMN acemq.dead_letter.cause IS
    'why its last attempt failed, as core/verdict/cause.h names it; null if that is not known';
COMMENT ON COLUMN acemq.dead_letter.payload_version IS 'the version of acemq.message';
COMMENT ON COLUMN acemq.dead_letter.first_routing_key IS 'the routing_key of acemq.message';
COMMENT ON COLUMN acemq.dead_letter.error_group IS
    'the result of _error_group(); null if the row has never been a dead letter';
COMMENT ON COLUMN acemq.dead_letter.token IS
    'is replaced whenever the message fails, is postponed or is repaired; may be null until then';
COMMENT ON COLUMN acemq.deploy_claim.has_lapsed IS
    'an earlier release has taken the deploy for renamed';
COMMENT ON COLUMN acemq.deploy_schema.still_taken IS
    'by consumer, the versions that an earlier release let it take although its file lacks them; '
    'null: not carried over yet';
COMMENT ON TABLE acemq.validator_detail IS
    'the rest of each row of schema_validator, unless that has only a path';
