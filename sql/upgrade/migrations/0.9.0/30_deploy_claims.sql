COMMENT ON COLUMN acemq.deploy_claim.has_lapsed IS '0.7.0 has taken the deploy for renamed';
