-- The catalogs are checked before every round of calls, and the check also notices TRUNCATE.

ALTER TABLE acemq.catalog_state
    ALTER definitions SET DEFAULT 0,
    ADD storage numeric,
    ADD storage_changed_at timestamptz;
COMMENT ON COLUMN acemq.catalog_state.storage IS 'a checksum of the file numbers of relations';
COMMENT ON COLUMN acemq.catalog_state.storage_changed_at IS 'when only that was noticed to have changed';
COMMENT ON COLUMN acemq.catalog_state.changed_in IS 'the transaction that last noticed either change';

COMMENT ON COLUMN acemq.catalog_state.definitions IS 'a placeholder for older dumps';
COMMENT ON SEQUENCE acemq.round_check_due IS 'internal: a placeholder for older dumps';
COMMENT ON SEQUENCE acemq.failure_check_due IS 'internal: a placeholder for older dumps';
