-- The calls of consumer_defer() in a file.  Until the deploy ends, each is a row of acemq.deploy_item.

-- Defining the consumer has checked that the caller may change it.  An unchanged file writes no row,
-- because that would restart the consumer.
--
-- A version that has run before comes from an instance that restarts.  Its handlers are the old ones,
-- so it ends no deferral.
CREATE OR REPLACE FUNCTION acemq._take_deferrals(this text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET enable_seqscan = on
AS $$
DECLARE
    is_repeated constant boolean :=
        EXISTS (SELECT FROM acemq.deploy_version WHERE name = this AND kept_sagas IS NOT NULL);
    wanted record;
    kept text;
BEGIN
    FOR wanted IN
        SELECT name, events, c.id, c.deferred
        FROM (SELECT (name::jsonb ->> 0) COLLATE "C", jsonb_object_agg(name::jsonb ->> 1, true)
              FROM acemq.deploy_item WHERE deploy = this AND kind = 'deferral'
              GROUP BY 1) calls (name, events)
        FULL JOIN (SELECT name, id, deferred FROM acemq.consumer JOIN acemq.deploy_item i USING (name)
                   WHERE i.deploy = this AND kind = 'consumer' AND is_named) c USING (name)
    LOOP
        IF is_repeated THEN
            FOR kept IN SELECT event FROM jsonb_object_keys(wanted.deferred) event
                        WHERE jsonb_exists(wanted.events, event) IS NOT TRUE
            LOOP
                RAISE NOTICE 'consumer "%" still defers "%"', wanted.name, kept
                    USING HINT = 'Only a deploy with a higher version ends a deferral.';
                wanted.events := coalesce(wanted.events, '{}') || jsonb_build_object(kept, true);
            END LOOP;
        END IF;
        IF wanted.id IS NULL THEN
            RAISE undefined_object USING
                MESSAGE = format('deploy "%s" defers an event for consumer "%s", which it does not define',
                                 this, wanted.name),
                HINT = 'Put the call of acemq.consumer_defer() into the file that defines the consumer.';
        ELSIF wanted.deferred IS DISTINCT FROM wanted.events THEN
            UPDATE acemq.consumer SET deferred = wanted.events WHERE id = wanted.id;
        END IF;
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._take_deferrals IS
    'internal: lets the consumers of the open deploy defer the events that it names';
