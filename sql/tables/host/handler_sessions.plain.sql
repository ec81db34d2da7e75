-- What tells acemq-relay that a handler's session is outdated.

-- sql/plain/host/handler_changes.sql explains this table.
CREATE TABLE acemq.catalog_state (
    only_row           boolean PRIMARY KEY DEFAULT true CHECK (only_row),
    checksum           numeric NOT NULL,
    definitions        numeric NOT NULL DEFAULT 0,
    changed_at         timestamptz NOT NULL,
    changed_in         xid8 NOT NULL,
    storage            numeric,
    storage_changed_at timestamptz
);
COMMENT ON TABLE acemq.catalog_state IS
    'internal: the catalogs as acemq-relay last saw them. It fills this table again if it is emptied';
COMMENT ON COLUMN acemq.catalog_state.checksum IS 'of all that a session may have cached';
COMMENT ON COLUMN acemq.catalog_state.definitions IS 'a placeholder for older dumps';
COMMENT ON COLUMN acemq.catalog_state.changed_at IS
    'when a new checksum was noticed; sessions that began before it are outdated';
COMMENT ON COLUMN acemq.catalog_state.changed_in IS
    'the transaction that last noticed either change';
COMMENT ON COLUMN acemq.catalog_state.storage IS 'a checksum of the file numbers of relations';
COMMENT ON COLUMN acemq.catalog_state.storage_changed_at IS
    'when only that was noticed to have changed';

-- Handlers do not adopt the settings that another client has left on a pooler's backend.
CREATE TABLE acemq.pool_settings (
    login    name NOT NULL,
    checksum bigint NOT NULL,
    since    timestamptz NOT NULL,
    CONSTRAINT pool_settings_pkey PRIMARY KEY (login)
);
COMMENT ON TABLE acemq.pool_settings IS
    'the settings that handlers have last found in a pooled session of each role';
COMMENT ON COLUMN acemq.pool_settings.login IS 'the role';
COMMENT ON COLUMN acemq.pool_settings.checksum IS 'of the names and values';
COMMENT ON COLUMN acemq.pool_settings.since IS 'when they were first found after different ones';
