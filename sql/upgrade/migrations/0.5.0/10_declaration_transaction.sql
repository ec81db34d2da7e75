-- An unbind waits for the bindings of its transaction.  xmin cannot tell which those are, because of subtransactions.
ALTER TABLE acemq.declaration ADD COLUMN changed_in xid8, ALTER COLUMN changed_in SET DEFAULT pg_catalog.pg_current_xact_id();
COMMENT ON COLUMN acemq.declaration.changed_in IS 'the transaction that last changed the definition';
