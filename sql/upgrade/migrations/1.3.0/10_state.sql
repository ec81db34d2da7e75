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
