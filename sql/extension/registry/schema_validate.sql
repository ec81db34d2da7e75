-- Sessions and handlers hear of a new validator from the trigger on its table.
CREATE OR REPLACE FUNCTION acemq._schema_announce(subject text) RETURNS void LANGUAGE sql AS '';
COMMENT ON FUNCTION acemq._schema_announce IS 'internal: does nothing';
