-- See sql/common/topology/retry_early.sql.
ALTER TABLE acemq.outbox ADD COLUMN early_tries smallint;
COMMENT ON COLUMN acemq.outbox.early_tries IS
    'so many tries do not wait for next_attempt_at and cost no attempt; null: none';

-- Only 0.9.0 has marked such a message by negating its attempts, and only it has _back_off_end()
-- here.  Its _on_outbox() keeps the triggers of another owner from running as a superuser.
DO $$
BEGIN
    IF pg_catalog.to_regproc('acemq._back_off_end') IS NOT NULL THEN
        PERFORM FROM acemq._on_outbox($q$
            UPDATE acemq.outbox SET attempts = -attempts, early_tries = 1 WHERE attempts < 0
            RETURNING true $q$, '{}') AS r (done boolean);
    END IF;
END
$$;
