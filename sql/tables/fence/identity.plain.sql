ALTER TABLE acemq.identity ADD relation oid NOT NULL DEFAULT 'acemq.identity'::regclass;
COMMENT ON COLUMN acemq.identity.relation IS 'oid of this table, which a restore creates anew';
