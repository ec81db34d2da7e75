-- An error can quote the data of its run, so it is erased with the run.  Its row in
-- acemq.saga_failure stays, because the step is still broken.

CREATE OR REPLACE FUNCTION acemq._saga_erase_errors() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE acemq.saga_failure f SET error = ''
    WHERE error <> '' AND (SELECT id FROM acemq.saga_run WHERE id = f.run) IS NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_erase_errors IS 'internal: erases the errors of the runs that were purged';
