-- The doctor's checks for work that can fail while messages flow.  The facts named cannot_* are
-- the errors of the chores in core/stats/slot.h.

CREATE OR REPLACE FUNCTION acemq._check_topology(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    damage constant text := coalesce(facts ->> 'cannot_load_declarations',
                                     facts ->> 'cannot_record_declarations');
BEGIN
    IF jsonb_exists(facts, 'cannot_declare') THEN
        RETURN QUERY SELECT 'topology', false,
            'no connection for declarations: ' || (facts ->> 'cannot_declare'),
            'Open connections still work, but new ones fail.  Check the relay''s password and '
            'certificates, and the broker''s limits.  The relay keeps trying.  Until then, a binding '
            'that is pending in acemq.topology misses the messages of other senders.  If those '
            'publish a view, run CALL acemq.state_send_all(...) there afterwards.';
    ELSIF damage IS NOT NULL THEN
        RETURN QUERY SELECT 'topology', false, 'declarations cannot be applied: ' || damage,
            'Undo the change to acemq''s objects that the error names.  The relay keeps trying.';
    ELSE
        RETURN QUERY SELECT 'topology', count = 0,
            acemq._findings_in('acemq.topology', count, 'refused', example),
            'Fix what the broker''s reason names, in your definitions or in the broker.  The relay '
            'keeps trying.  Read docs/outbox/topology.md#refused-declarations before you delete '
            'an object or call acemq.undeclare(), which can lose messages.'
        FROM acemq._refused_declarations();
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_topology IS 'internal: checks that the declarations are applied';

CREATE OR REPLACE FUNCTION acemq._check_chores(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    damage constant text := 'Undo the change to acemq''s objects that the error names.';
    purge constant text := 'The table keeps growing.  Fix or drop the foreign key, trigger or '
        'policy on it.  The report ends with the next purge, '
        || CASE WHEN to_regclass('acemq.installation') IS NOT NULL THEN 'in about a minute.'
                ELSE 'which can take ten minutes, or with acemq.worker_restart().' END;
BEGIN
    RETURN QUERY SELECT 'background jobs', count(*) = 0,
        coalesce(string_agg(what || ': ' || (facts ->> fact), '; '), 'none has reported an error'),
        (array_agg(cure))[1]
    FROM (VALUES ('cannot_read_consumers', 'changes to consumers do not take effect', damage),
                 ('cannot_resend_steps', 'overdue saga steps are not sent again', damage),
                 ('cannot_watch_views', 'changed views are not refreshed', damage),
                 ('cannot_stand_in', 'one of the relays cannot connect to the broker',
                  'It could not take over from the others.  Fix the cause that its error names.'),
                 ('cannot_purge', 'expired rows are not deleted', purge),
                 ('cannot_purge_keys', 'expired idempotency keys are not deleted', purge),
                 ('cannot_purge_sent', 'sent messages are not deleted', purge)
         ) AS chores (fact, what, cure)
    WHERE jsonb_exists(facts, fact);
END $$;
COMMENT ON FUNCTION acemq._check_chores IS 'internal: checks the purges, and other work beside sending';

CREATE OR REPLACE FUNCTION acemq._circling_hint() RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT 'The scheduler keeps trying that message.  Fix what the broker''s reason names, such as a '
           'missing binding.  The report ends a minute after the last failure.  See '
           'docs/reference/errors.md#the-ladder.'
$$;
COMMENT ON FUNCTION acemq._circling_hint IS 'internal: the advice for a message that cannot leave the ladder';

-- An optional queue that has never had a count is taken not to exist.
CREATE OR REPLACE FUNCTION acemq._uncounted_queues() RETURNS bigint
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    tables constant text[] := ARRAY['consumer', 'declaration', 'former_queue'];
    leader text;
    expected text[];
BEGIN
    -- In the extension, _find() skips the query if its first table has never had a row.
    FOREACH leader IN ARRAY tables LOOP
        SELECT example::text[] INTO expected FROM acemq._find(
            'SELECT ARRAY(SELECT name FROM acemq._watched_queues WHERE NOT optional)::text',
            VARIADIC leader || tables);
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
        EXIT WHEN expected IS NOT NULL;
    END LOOP;
    RETURN count(*) FROM unnest(expected) AS name FULL JOIN acemq._queue_depths() USING (name)
    WHERE (checked_at > clock_timestamp() - interval '1 minute') IS NOT TRUE;
END $$;
COMMENT ON FUNCTION acemq._uncounted_queues IS
    'internal: how many queues lack a recent count; null while their definitions cannot be read';

-- A check that could not look says so.  Counts are also missing for a new queue and during a
-- pause, so it fails only if a relay has tried in vain.  A check that pages never fails for that.
CREATE OR REPLACE FUNCTION acemq._check_with_counts(facts jsonb) RETURNS SETOF acemq._check
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    uncounted constant bigint := acemq._uncounted_queues();
    cause constant text := coalesce(facts ->> 'cannot_count_queues', facts ->> 'cannot_list_queues',
                                    facts ->> 'cannot_store_counts');
    counting constant text[] := ARRAY['dead letters', 'queue backlog', 'unread queues', 'shared queues'];
    c acemq._check;
BEGIN
    FOR c IN SELECT * FROM acemq._check_queues() UNION ALL SELECT * FROM acemq._check_receiving() LOOP
        IF c.ok AND uncounted IS NULL AND (c.name = ANY (counting) OR c.name = 'competing consumers') THEN
            c.detail := 'not checked: the definitions are locked, or cannot be read';
        ELSIF c.ok AND uncounted > 0 AND c.name = ANY (counting) THEN
            c.detail := concat('no counts for ', uncounted, ' of the queues', ': ' || cause);
            c.ok := cause IS NULL OR c.name = 'shared queues';
            c.hint := 'Fix that cause; counting needs a broker connection of its own.  Until then, '
                      'look at the queues with "rabbitmqctl list_queues".  checked_at in acemq.queues '
                      'shows which counts are missing or old.';
        END IF;
        RETURN NEXT c;
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq._check_with_counts IS
    'internal: the checks of queues and consumers, which say so if they lack the counts of queues';
