-- Deploys: the open ones, their versions, and which definitions and schemas belong to each.

-- A row stays after its deploy, so that a transaction whose snapshot misses that deploy fails to
-- update it.
CREATE TABLE acemq.deploy (
    name      text COLLATE "C" NOT NULL,
    open_in   xid8,
    began_at  timestamptz NOT NULL,
    is_ending boolean NOT NULL,
    CONSTRAINT deploy_pkey PRIMARY KEY (name)
);
COMMENT ON TABLE acemq.deploy IS
    'one row for each name of a deploy, locked by the transaction that runs it';
COMMENT ON COLUMN acemq.deploy.name IS 'as given to deploy_begin()';
COMMENT ON COLUMN acemq.deploy.open_in IS
    'the transaction that has called deploy_begin(); null after deploy_end()';
COMMENT ON COLUMN acemq.deploy.began_at IS
    'the start of that transaction, since its id can recur after a restore';
COMMENT ON COLUMN acemq.deploy.is_ending IS 'deploy_end() is removing definitions';

-- Only the transaction that runs a deploy needs this trigger.  From PostgreSQL 16 on, a logical
-- subscriber applies changes as the table's owner, and fails if that defers a trigger.
CREATE FUNCTION acemq._deploy_committing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE CONSTRAINT TRIGGER deploy_committing AFTER INSERT OR UPDATE OF open_in ON acemq.deploy
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW
    WHEN (NEW.open_in = pg_catalog.pg_current_xact_id_if_assigned()
          AND NEW.began_at = pg_catalog.now())
    EXECUTE FUNCTION acemq._deploy_committing();
ALTER TABLE acemq.deploy ENABLE ALWAYS TRIGGER deploy_committing;
COMMENT ON TRIGGER deploy_committing ON acemq.deploy IS
    'notices a deploy that commits without deploy_end()';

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

CREATE TABLE acemq.deploy_item (
    deploy      text COLLATE "C" NOT NULL,
    kind        text COLLATE "C" NOT NULL,
    name        text COLLATE "C" NOT NULL,
    is_named    boolean NOT NULL,
    before      jsonb,
    is_newcomer boolean NOT NULL DEFAULT false,
    CONSTRAINT deploy_item_pkey PRIMARY KEY (deploy, kind, name)
);
COMMENT ON TABLE acemq.deploy_item IS 'the definitions that an open deploy owns or has named';
COMMENT ON COLUMN acemq.deploy_item.deploy IS 'its name';
COMMENT ON COLUMN acemq.deploy_item.kind IS 'exchange, queue, binding, consumer or saga';
COMMENT ON COLUMN acemq.deploy_item.name IS 'of the definition';
COMMENT ON COLUMN acemq.deploy_item.is_named IS 'whether the deploy has named it this time';
COMMENT ON COLUMN acemq.deploy_item.before IS
    'the definition before the deploy; null: there was none';
COMMENT ON COLUMN acemq.deploy_item.is_newcomer IS
    'the deploy did not own it when it last reached deploy_end()';

CREATE TABLE acemq.deploy_claim (
    kind       text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    deploy     text COLLATE "C" NOT NULL,
    definition jsonb NOT NULL,
    taken_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    has_lapsed boolean NOT NULL DEFAULT false,
    CONSTRAINT deploy_claim_pkey PRIMARY KEY (kind, name, deploy)
);
COMMENT ON TABLE acemq.deploy_claim IS
    'definitions that a deploy named when it last ran, and that another deploy has taken since';
COMMENT ON COLUMN acemq.deploy_claim.kind IS 'exchange, queue, binding, consumer or saga';
COMMENT ON COLUMN acemq.deploy_claim.name IS 'of the definition';
COMMENT ON COLUMN acemq.deploy_claim.deploy IS 'the deploy that gets it back if its owner omits it';
COMMENT ON COLUMN acemq.deploy_claim.definition IS 'as that deploy had it';
COMMENT ON COLUMN acemq.deploy_claim.taken_at IS 'when it was taken';
COMMENT ON COLUMN acemq.deploy_claim.has_lapsed IS
    'an earlier release has taken the deploy for renamed';

-- Not columns of the registry, whose tables the AceMQ libraries share, and whose rows never change.
CREATE TABLE acemq.deploy_schema (
    subject       text COLLATE "C" NOT NULL,
    deploy        text COLLATE "C" NOT NULL,
    version       integer NOT NULL,
    is_named      boolean NOT NULL,
    checked_up_to integer,
    still_taken   jsonb,
    CONSTRAINT deploy_schema_pkey PRIMARY KEY (subject, deploy, version)
);
COMMENT ON TABLE acemq.deploy_schema IS
    'the versions of JSON schemas that each deploy has ever registered';
COMMENT ON COLUMN acemq.deploy_schema.subject IS 'as in the registry';
COMMENT ON COLUMN acemq.deploy_schema.deploy IS 'its name; empty for what belongs to no deploy';
COMMENT ON COLUMN acemq.deploy_schema.version IS 'as in the registry';
COMMENT ON COLUMN acemq.deploy_schema.is_named IS
    'false once a later run of the deploy has omitted it, or schema_stop_check() has ended its check';
COMMENT ON COLUMN acemq.deploy_schema.checked_up_to IS 'a placeholder for older dumps';
COMMENT ON COLUMN acemq.deploy_schema.still_taken IS
    'by consumer, the versions that an earlier release let it take although its file lacks them; '
    'null: not carried over yet';
