-- Data dumps and test cleaners set session_replication_role.  test/release/test_replica_role.py
-- says why some other triggers must not fire then, or need not.
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_insert;
ALTER TABLE acemq.deploy_claim ENABLE ALWAYS TRIGGER guard;
