COMMENT ON COLUMN acemq.deploy_claim.has_lapsed IS 'internal: a placeholder for older dumps';
