CREATE FUNCTION acemq._declaration_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER declaration_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.declaration
    FOR EACH ROW EXECUTE FUNCTION acemq._declaration_changed();
ALTER TABLE acemq.declaration ENABLE ALWAYS TRIGGER declaration_changed;
COMMENT ON TRIGGER declaration_changed ON acemq.declaration IS
    'keeps the relay behind the declarations';
