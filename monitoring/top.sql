-- Sending, consumers, queues and the doctor's findings on one screen.  It needs the privilege set "operator".
--
--     psql -X -q -f monitoring/top.sql        refreshes every two seconds, until Ctrl-C
--
-- \watch repeats only one query, so the four parts are one.

SELECT part, name, state, figures, left(problem, 100) AS problem
FROM (
    SELECT 1, 'sending', current_database()::text, state::text,
           concat_ws(', ', pending || ' pending', 'oldest ' || date_trunc('second', oldest_age), in_flight || ' in flight',
                     published || ' published', nullif(retired, 0) || ' retired'),
           held_by
    FROM acemq.status
    UNION ALL
    SELECT 2, 'consumer', name, state::text,
           concat_ws(', ', in_flight || ' in flight', acked || ' acked', nullif(retried, 0) || ' retried',
                     nullif(dead_lettered + rejected + parked, 0) || ' given up'),
           problem
    FROM acemq.consumers
    UNION ALL
    SELECT 3, 'queue', name, NULL, concat_ws(', ', messages || ' ready', consumers || ' subscribed'), NULL
    FROM acemq.queues
    WHERE messages > 0 OR name !~ '\.(dlq|parked)$'
    UNION ALL
    SELECT 4, 'doctor', "check", 'failed', NULL, detail
    FROM acemq.doctor()
    WHERE NOT ok
) AS line (position, part, name, state, figures, problem)
ORDER BY position, name
\watch 2
