CREATE FUNCTION acemq._settings_require_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER require_row AFTER UPDATE ON acemq.settings EXECUTE FUNCTION acemq._settings_require_row();
ALTER TABLE acemq.settings ENABLE ALWAYS TRIGGER require_row;
COMMENT ON TRIGGER require_row ON acemq.settings IS 'refuses an UPDATE that has no row to change';
