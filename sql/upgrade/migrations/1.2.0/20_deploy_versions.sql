-- Not a column of acemq.deploy, which the extension's dumps leave out.
CREATE TABLE acemq.deploy_version (
    name       text COLLATE "C" NOT NULL,
    version    bigint NOT NULL,
    kept_sagas text[] COLLATE "C",
    CONSTRAINT deploy_version_pkey PRIMARY KEY (name)
);
COMMENT ON TABLE acemq.deploy_version IS
    'the version of each deploy that last began with deploy_try_begin()';
COMMENT ON COLUMN acemq.deploy_version.name IS 'of the deploy';
COMMENT ON COLUMN acemq.deploy_version.version IS 'lower ones are skipped';
COMMENT ON COLUMN acemq.deploy_version.kept_sagas IS
    'the sagas that this version omits and could not remove yet; null until its first deploy_end()';
