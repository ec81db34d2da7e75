ALTER TABLE acemq.deploy_item ENABLE ALWAYS TRIGGER guard;
