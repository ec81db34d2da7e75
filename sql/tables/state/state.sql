-- Published views: the revision of each id, and the definitions.

CREATE TABLE acemq.state (
    name       text COLLATE "C" NOT NULL,
    id         text COLLATE "C" NOT NULL,
    revision   bigint NOT NULL DEFAULT 0,
    deleted_at timestamptz,
    digests    jsonb NOT NULL DEFAULT '{}',
    read_in    text COLLATE "C",
    reads      jsonb,
    CONSTRAINT state_pkey PRIMARY KEY (name, id)
);
COMMENT ON TABLE acemq.state IS 'the revision and the lock of each id that state_add() has sent';
COMMENT ON COLUMN acemq.state.name IS 'under which the id is published';
COMMENT ON COLUMN acemq.state.id IS 'as PostgreSQL prints it';
COMMENT ON COLUMN acemq.state.revision IS 'of the last message, to any exchange or queue';
COMMENT ON COLUMN acemq.state.deleted_at IS 'since when its messages have been deletions';
COMMENT ON COLUMN acemq.state.digests IS
    'for each version, source and exchange, the SHA-256 of the row that all subscribers were sent';
COMMENT ON COLUMN acemq.state.read_in IS 'the transaction and statement that last locked the id';
COMMENT ON COLUMN acemq.state.reads IS
    'how often each table had been written when a trigger of that statement last read the id';

CREATE TABLE acemq.state_view (
    key          text COLLATE "C" NOT NULL,
    exchange     text COLLATE "C" NOT NULL,
    name         text COLLATE "C" NOT NULL,
    version      integer NOT NULL,
    source       text COLLATE "C" NOT NULL,
    tables       jsonb NOT NULL,
    search_path  text COLLATE "C" NOT NULL,
    fingerprint  text COLLATE "C",
    refreshed_at timestamptz,
    replaced     text[] COLLATE "C",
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
COMMENT ON COLUMN acemq.state_view.fingerprint IS
    'of the view and what is behind it, when its copies last needed no further refresh';
COMMENT ON COLUMN acemq.state_view.refreshed_at IS 'when a new fingerprint last began a refresh';
COMMENT ON COLUMN acemq.state_view.replaced IS
    'the sources that this definition had before, whose rows a refresh may delete';

CREATE FUNCTION acemq._state_resumed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER adopt_views AFTER DELETE ON acemq.identity
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._state_resumed();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER adopt_views;
COMMENT ON TRIGGER adopt_views ON acemq.identity IS 'fires in relay_resume()';

-- It must be logged: a promotion can damage an unlogged sequence, and then every write would fail.
CREATE SEQUENCE acemq.state_lastval MINVALUE -9223372036854775808 START 1 CYCLE;
COMMENT ON SEQUENCE acemq.state_lastval IS
    'internal: gives lastval() its value back after the trigger of a published view';

CREATE TYPE acemq._state_target AS (
    exchange text COLLATE "C",
    name     text COLLATE "C",
    source   regclass,
    version  integer,
    queue    text COLLATE "C",
    id_type  text COLLATE "C",
    channel  text COLLATE "C"
);
COMMENT ON TYPE acemq._state_target IS
    'internal: the checked arguments of state_add(), which say what is sent and where to';
