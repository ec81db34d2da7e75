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
