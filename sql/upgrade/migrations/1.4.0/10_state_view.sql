CREATE TABLE acemq.state_view (
    key         text COLLATE "C" NOT NULL,
    exchange    text COLLATE "C" NOT NULL,
    name        text COLLATE "C" NOT NULL,
    version     integer NOT NULL,
    source      text COLLATE "C" NOT NULL,
    tables      jsonb NOT NULL,
    search_path text COLLATE "C" NOT NULL,
    CONSTRAINT state_view_pkey PRIMARY KEY (key)
);
COMMENT ON TABLE acemq.state_view IS 'the views that state_define() publishes';
COMMENT ON COLUMN acemq.state_view.key IS
    'stands for the exchange, name and version in the names of its consumer, queue and triggers';
COMMENT ON COLUMN acemq.state_view.exchange IS 'as in state_define()';
COMMENT ON COLUMN acemq.state_view.name IS 'as in state_define()';
COMMENT ON COLUMN acemq.state_view.version IS 'as in state_define()';
COMMENT ON COLUMN acemq.state_view.source IS 'the schema-qualified name of the view';
COMMENT ON COLUMN acemq.state_view.tables IS
    'for each schema-qualified table its query, the keys that this uses, and its list of columns';
COMMENT ON COLUMN acemq.state_view.search_path IS 'in which the queries find their names';

-- Its queries run as the consumer's role.
CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.state_view
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
CREATE TRIGGER guard_rows AFTER INSERT OR UPDATE OR DELETE ON acemq.state_view
    FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.state_view ENABLE ALWAYS TRIGGER guard, ENABLE REPLICA TRIGGER guard_rows;
COMMENT ON TRIGGER guard ON acemq.state_view IS 'lets only superusers write the table directly';
COMMENT ON TRIGGER guard_rows ON acemq.state_view IS
    'the same for logical replication, which fires only row triggers';

CREATE FUNCTION acemq._state_resumed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER adopt_views AFTER DELETE ON acemq.identity
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._state_resumed();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER adopt_views;
COMMENT ON TRIGGER adopt_views ON acemq.identity IS 'fires in relay_resume()';

-- It must be logged: a promotion can damage an unlogged sequence, and then every write would fail.
CREATE SEQUENCE acemq.state_lastval MINVALUE -9223372036854775808 START 1 CYCLE;
COMMENT ON SEQUENCE acemq.state_lastval IS
    'internal: gives lastval() its value back after the trigger of a published view';
