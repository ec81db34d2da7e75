ALTER TABLE acemq.claim_check ALTER payload DROP NOT NULL;
