-- A consumer that gets another idempotency_scope or idempotency_key no longer recognises the messages that it has handled.

-- The consumer's row is locked meanwhile, so only the scope's first 10,000 keys, and those among the table's latest
-- 10,000, are compared.  A null `new_scope` lacks every key.  Keys that were written after the transaction `until` do
-- not count, and neither do those of another scope that begins with this one.
CREATE OR REPLACE FUNCTION acemq._lacks_keys(old_scope text, new_scope text, until xid) RETURNS boolean
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = off SET enable_sort = off
AS $$
DECLARE
    prefix constant text := acemq._scoped_key(old_scope, '');
    longer constant text[] := ARRAY(
        SELECT scope || ':' FROM (SELECT idempotency_scope FROM acemq.consumer UNION SELECT new_scope) AS s (scope)
        WHERE starts_with(scope, prefix) AND scope <> '');
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        SELECT true FROM (
            (SELECT message_id, state, expires_at, xmin FROM acemq.idempotency
             WHERE message_id COLLATE "C" >= $1 ->> 'old' ORDER BY message_id COLLATE "C" LIMIT 10000)
            UNION ALL
            (SELECT message_id, state, expires_at, xmin FROM acemq.idempotency ORDER BY expires_at DESC LIMIT 10000)
        ) AS k, substr(k.message_id, length($1 ->> 'old') + 1) AS key
        WHERE starts_with(k.message_id, $1 ->> 'old') AND NOT k.message_id ^@ ANY (($1 ->> 'longer')::text[])
          AND k.state = 'CONFIRMED' AND (age(k.xmin) < age(($1 ->> 'until')::xid)) IS NOT TRUE
          AND (SELECT n.state = 'CONFIRMED' OR n.expires_at > now() FROM acemq.idempotency n WHERE n.message_id = ($1 ->> 'new') || key) IS NOT TRUE
        LIMIT 1
        $q$, jsonb_build_object('old', prefix, 'new', acemq._scoped_key(new_scope, ''), 'longer', longer::text, 'until', until::text))
        AS r (is_lacking boolean);
    RETURN FOUND;
END
$$;
COMMENT ON FUNCTION acemq._lacks_keys IS 'internal: whether one scope has idempotency keys that another lacks';

-- When a shared scope is retired, the other consumer goes on adding keys after they were copied.  So for a paused
-- consumer only the keys from before the pause count, which is the last change of its row or an earlier one.
CREATE OR REPLACE FUNCTION acemq._warn_of_changed_keys(c acemq.consumer, old acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    PERFORM acemq._warn(
        format('consumer "%s" gets the idempotency_scope of the removed consumer "%s", and skips the messages that it has handled',
               c.name, min(f.name)),
        'If both were bound to the same messages, choose another scope, or let the consumer catch up before this change.')
    FROM acemq.former_consumers f
    WHERE c.idempotency_scope <> old.idempotency_scope AND c.idempotency_key <> 'none'
      AND f.idempotency_scope = c.idempotency_scope AND f.handler <> c.handler
      AND NOT EXISTS (SELECT FROM acemq.consumer o WHERE o.idempotency_scope = c.idempotency_scope)
    HAVING CASE WHEN count(*) > 0 THEN acemq._lacks_keys(c.idempotency_scope, old.idempotency_scope, NULL) END;

    IF old.idempotency_key = 'none' THEN
        RETURN;
    ELSIF c.idempotency_key <> old.idempotency_key THEN
        PERFORM acemq._notice(
            format('consumer "%s" has another idempotency_key than before, so it may handle a message again', c.name),
            format('Keep the option "idempotency_key": %s for as long as a message that it has handled may be sent again.',
                   to_json(old.idempotency_key)),
            warns => c.idempotency_key <> 'none')
        WHERE acemq._lacks_keys(old.idempotency_scope, NULL, NULL);
    ELSIF c.idempotency_scope <> old.idempotency_scope THEN
        PERFORM acemq._warn(
            format('idempotency_scope "%s" lacks keys of "%s", so consumer "%s" may handle a message again',
                   c.idempotency_scope, old.idempotency_scope, c.name),
            concat('First pause the consumer and copy the keys, as docs/deploys/deploys.md#split-merge-or-move-a-consumer '
                   'shows for a split.',
                   -- _shared_scopes() warns of keeping a scope that another handler has.
                   (SELECT format('  Or keep the option "idempotency_scope": %s.',
                                  to_json(old.idempotency_scope))
                    WHERE NOT EXISTS (SELECT FROM acemq.consumer o
                                      WHERE o.name <> c.name AND o.handler <> c.handler
                                        AND o.idempotency_scope = old.idempotency_scope))))
        WHERE acemq._lacks_keys(old.idempotency_scope, c.idempotency_scope, (
            SELECT t.xmin FROM acemq.consumer t
            WHERE t.name = c.name AND t.paused AND t.idempotency_scope = old.idempotency_scope
              AND EXISTS (SELECT FROM acemq.consumer o WHERE o.name <> t.name AND o.idempotency_scope = t.idempotency_scope)));
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._warn_of_changed_keys IS 'internal: warns that a new definition does not find the keys that the old one has stored, or finds those of another';

-- A stream reader that reads messages again must not skip them.  The keys of a longer scope stay.
CREATE OR REPLACE FUNCTION acemq._forget_keys(scope text, since timestamptz = '-infinity') RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp SET jit = off SET enable_seqscan = off
AS $$
BEGIN
    PERFORM FROM acemq._on_outbox($q$
        DELETE FROM acemq.idempotency
        WHERE message_id COLLATE "C" >= ($1 ->> 0) || ':' AND message_id COLLATE "C" < ($1 ->> 0) || ';'
          AND recorded_at >= ($1 ->> 1)::timestamptz AND NOT message_id ^@ ANY (($1 ->> 2)::text[])
        RETURNING true
        $q$, jsonb_build_array(scope, since, ARRAY(
            SELECT idempotency_scope || ':' FROM acemq.consumer
            WHERE starts_with(idempotency_scope, scope || ':'))::text)) AS r (is_gone boolean)
    WHERE scope <> '';
END
$$;
COMMENT ON FUNCTION acemq._forget_keys IS 'internal: deletes the idempotency keys that a scope has recorded since a time';
