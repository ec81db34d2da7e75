-- An upgrade leaves a consumer's options as they are.  It gets the new defaults with its next definition.

-- `old` is the consumer as a release before 4.0.0 has stored it, or a stream reader from before 5.0.0.
-- If both defaults apply, the first option undoes both.
CREATE OR REPLACE FUNCTION acemq._notice_of_new_defaults(c acemq.consumer, old acemq.consumer)
    RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._notice(
        format('consumer "%s" gets new defaults: %s', c.name, string_agg(change, ', and ')),
        concat_ws('  ', format('To keep it as it was, give it the option %s.', min(former)), min(remark)))
    FROM (VALUES ((old.dead_letters, c.dead_letters) = ('queue', 'table')
                  AND 'dead_letters' <> ALL (c.given_options),
                  'its dead letters go to acemq.dead_letters', '"dead_letters": "queue"',
                  'Dead letters that wait in its queues stay there.'),
                 (old.ordered_by IS NULL AND acemq._has_default_order(c),
                  'it keeps the order of each ordering_key', '"ordered_by": "none"', NULL))
         AS defaults (applies, change, former, remark)
    WHERE applies HAVING count(*) > 0
$$;
COMMENT ON FUNCTION acemq._notice_of_new_defaults IS
    'internal: says which of today''s defaults change a consumer that was stored earlier';
