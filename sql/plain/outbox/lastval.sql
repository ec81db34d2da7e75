-- Keeping lastval() for a writer whose trigger adds a message, as src/outbox/lastval.c does it.
--
-- This runs as acemq's owner, who may not be allowed to read the writer's sequence.  So
-- outbox_trigger(), which runs as the writer, passes the value in acemq_outbox.lastval.
--
-- A caught error walks all deferred triggers of the transaction, so none may occur for each row.
-- An undefined value becomes 0.  After an unreadable one, the transaction keeps no value any more:
-- lastval() fails on the outbox's sequence, or gives 0 to a writer who may read that.
CREATE OR REPLACE FUNCTION acemq._save_lastval() RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    noted text := current_setting('acemq_outbox.lastval', true);
BEGIN
    IF noted IS DISTINCT FROM 'unreadable' THEN
        BEGIN
            RETURN coalesce(nullif(noted, '')::bigint, lastval());
        EXCEPTION
            WHEN object_not_in_prerequisite_state THEN RETURN 0;
            WHEN insufficient_privilege THEN
                noted := set_config('acemq_outbox.lastval', 'unreadable', true);
        END;
    END IF;
    RETURN CASE WHEN has_sequence_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user),
                                            'acemq.outbox_id_seq', 'SELECT, USAGE') THEN 0 END;
END $$;
COMMENT ON FUNCTION acemq._save_lastval IS 'internal: the writer''s lastval(), or null if unknown';

-- The second setval() leaves lastval() as it is, and hides the value from pg_sequences.
CREATE OR REPLACE FUNCTION acemq._restore_lastval(saved bigint) RETURNS bigint
    LANGUAGE plpgsql STRICT
AS $$
DECLARE
    ignored bigint; -- an assignment is a simple expression, while PERFORM would be a query
BEGIN
    ignored := nextval('acemq.state_lastval');
    ignored := setval('acemq.state_lastval', saved);
    RETURN setval('acemq.state_lastval', 0, false);
END $$;
COMMENT ON FUNCTION acemq._restore_lastval IS 'internal: makes lastval() return this value again';
