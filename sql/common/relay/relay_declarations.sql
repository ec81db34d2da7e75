-- How acemq-relay reads declarations, and records the broker's answers.

-- See sql/common/topology/applier.sql.  Unlike the worker, a relay may not be the only one, so its requests for bindings are noted.
-- So are those for a new replicated queue, and their repeats while it starts, because each answer removes a note.
--
-- LANGUAGE sql would plan the query before the check runs, and planning runs code of the outbox's owner.
CREATE OR REPLACE FUNCTION acemq._relay_declarations(scope text)
RETURNS TABLE (revision text, method text, name text, source text, routing_key text, arguments jsonb, to_exchange boolean)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off
SET enable_seqscan = off AS $$
#variable_conflict use_column
BEGIN
    PERFORM acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    PERFORM acemq._update_held_unbinds();

    RETURN QUERY
    WITH request AS (
        SELECT * FROM acemq._declaration_requests(scope, ARRAY(
            SELECT DISTINCT routing_key FROM acemq.outbox
            WHERE scope = 'all' AND properties IS NOT NULL AND mandatory IS NOT TRUE AND retired_at IS NULL AND published_at IS NULL
              AND exchange = '' AND routing_key ~ '[.](dlq|parked)$' AND last_error LIKE '%NO_ROUTE%'))
        WHERE revision NOT IN (SELECT unnest(acemq._declarations_that_wait())::text)),
    noted AS (
        INSERT INTO acemq.binding_request (revision, name, bound)
        SELECT revision, name, NOT definition @> '{"bound": false}' FROM acemq.declaration
        WHERE (revision::text IN (SELECT revision FROM request)) IS TRUE
          AND (kind = 'binding' OR kind = 'queue' AND definition ->> 'type' <> 'classic'
               AND (revision NOT IN (SELECT revision FROM acemq.declaration_result)
                    OR name IN (SELECT acemq._starting_queues()))))
    SELECT * FROM request;
END $$;
COMMENT ON FUNCTION acemq._relay_declarations IS 'internal: the requests to the broker that declarations stand for, in order';

CREATE OR REPLACE FUNCTION acemq._relay_declared(revisions uuid[], errors text[], repeats uuid[])
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' SET jit = off AS $$
    SELECT acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    SELECT acemq._record_answers(revisions, errors, repeats);
$$;
COMMENT ON FUNCTION acemq._relay_declared IS 'internal: records the broker''s answers to those requests; an empty error is none';

CREATE OR REPLACE FUNCTION acemq._relay_holds(known text)
RETURNS TABLE (version text, revision text, name text, exchange text, pattern text, is_topic boolean, since timestamptz)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
BEGIN
    RETURN QUERY SELECT * FROM acemq._holds(known);
END $$;
COMMENT ON FUNCTION acemq._relay_holds IS 'internal: the routes on which messages have to wait';

CREATE OR REPLACE FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) RETURNS uuid[]
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET lock_timeout = '800ms' AS $$
BEGIN
    PERFORM acemq._relay_check_allowed();
    LOCK acemq._claim_lock IN SHARE UPDATE EXCLUSIVE MODE;
    RETURN acemq._take_repeats(wanted, everything);
END $$;
COMMENT ON FUNCTION acemq._relay_take_repeats IS 'internal: marks the repeats that a relay is about to send, and returns their ids';
