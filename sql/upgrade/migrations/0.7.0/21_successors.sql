ALTER TABLE acemq.deploy_claim ADD has_lapsed boolean NOT NULL DEFAULT false;
COMMENT ON COLUMN acemq.deploy_claim.has_lapsed IS 'the deploy seems to have been renamed, so it does not get the definition back';

-- They have another result, and other arguments.
DROP FUNCTION IF EXISTS acemq._succession_pairs, acemq._inherit(text, acemq.former_consumer, boolean);
