-- A wait that times out is no failure of its step, and an error does not outlive its run.

DELETE FROM acemq.saga_failure WHERE error LIKE 'timed out waiting for the signal "%';
UPDATE acemq.saga_failure SET error = '' WHERE NOT EXISTS (SELECT FROM acemq.saga_run WHERE id = run);
