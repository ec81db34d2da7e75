-- What sql/common/relay/relay_declarations.sql needs from the plain SQL install.

-- The broker confirms a message that has reached any queue.  One that came between two bindings would
-- miss the second, although it had waited for both.  So where messages have failed for want of a
-- route, pending declarations wait until no relay has a message for that exchange.  No claim gets
-- one meanwhile, and it tells the relay to release those that it has not published.
CREATE OR REPLACE FUNCTION acemq._declarations_that_wait() RETURNS uuid[]
LANGUAGE plpgsql SET enable_sort = off SET jit = off AS $$
DECLARE
    pending constant uuid[] := ARRAY(
        SELECT revision FROM acemq.declaration EXCEPT SELECT revision FROM acemq.declaration_result);
    relays constant text[] := ARRAY(SELECT name FROM acemq.relays);
    exchanges text[];
    is_leased boolean;
    has_keys boolean;
BEGIN
    IF pending <> '{}' THEN
        SELECT array_agg(DISTINCT exchange), bool_or(leased_until > now() AND leased_by = ANY (relays)),
               bool_or(ordering_key IS NOT NULL)
        INTO exchanges, is_leased, has_keys FROM acemq.outbox
        WHERE next_attempt_at IS NOT NULL
          AND ((attempts < 0 OR last_error ~ 'NO_ROUTE|NOT_FOUND') AND exchange IN (
              SELECT exchange FROM acemq._routes_to(pending) WHERE exchange <> '')) IS TRUE;
    END IF;
    -- A lane without a key is leased from its failed message on.  Other keys may be at their first try,
    -- so this reads all due messages.
    IF has_keys AND is_leased IS NOT TRUE THEN
        is_leased := EXISTS (
            SELECT FROM acemq._due_after(acemq._bookmarked_ids(NULL), acemq._bookmarked_times(NULL), now(), NULL)
            WHERE (leased_until > now() AND leased_by = ANY (relays) AND exchange = ANY (exchanges)) IS TRUE);
    END IF;
    RETURN CASE WHEN is_leased THEN pending END;
END $$;
COMMENT ON FUNCTION acemq._declarations_that_wait IS
    'internal: the pending declarations, if they could catch a leased message halfway';
