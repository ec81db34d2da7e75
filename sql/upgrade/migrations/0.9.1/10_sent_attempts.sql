-- Only 0.9.0 has left negative attempts in sent messages, and only it has _back_off_end() here.
-- Its _on_outbox() keeps the triggers of another owner from running as a superuser.
DO $$
BEGIN
    IF pg_catalog.to_regproc('acemq._back_off_end') IS NOT NULL THEN
        PERFORM FROM acemq._on_outbox($q$
            UPDATE acemq.outbox SET attempts = -attempts WHERE published_at IS NOT NULL AND attempts < 0
            RETURNING true $q$, '{}') AS r (done boolean);
    END IF;
END
$$;
