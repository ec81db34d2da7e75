-- _carry_over_schemas() fills it, also for the rows that an older dump brings.
ALTER TABLE acemq.deploy_schema ADD COLUMN still_taken jsonb;
COMMENT ON COLUMN acemq.deploy_schema.still_taken IS
    'by consumer, the versions that it took before 4.0.0 although its file lacks them; null: not carried over yet';
COMMENT ON TABLE acemq.deploy_schema IS 'the versions of JSON schemas that each deploy has ever registered';
COMMENT ON COLUMN acemq.deploy_schema.deploy IS 'its name; empty for what belongs to no deploy';
COMMENT ON COLUMN acemq.deploy_schema.is_named IS
    'false once a later run of the deploy has omitted it, or schema_stop_check() has ended its check';
COMMENT ON COLUMN acemq.deploy_schema.checked_up_to IS 'a placeholder for older dumps';
COMMENT ON TABLE acemq.schema_guard IS 'the guards of 3.0.0, which only the upgrade reads';
