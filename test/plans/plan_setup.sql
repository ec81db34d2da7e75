-- What test_plans.py defines and stores.  A line "-- == NAME" begins a section.

-- == schema
CREATE TABLE changed (id int PRIMARY KEY);
CREATE TRIGGER publish AFTER INSERT ON changed FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('');
CREATE TABLE published (id int PRIMARY KEY);
CREATE TRIGGER publish AFTER INSERT ON published FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('', 'n', 'published', 'id');
CREATE FUNCTION echo(jsonb) RETURNS jsonb LANGUAGE sql AS 'SELECT $1';
CREATE FUNCTION work(jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN IF $1 = '"fail"' THEN RAISE 'failed'; END IF; END $$;
CREATE FUNCTION work_all(acemq.message[]) RETURNS void LANGUAGE sql AS '';
CREATE FUNCTION step(jsonb) RETURNS void LANGUAGE plpgsql AS $$ BEGIN EXECUTE coalesce($1 ->> 'sql', ''); END $$;
SELECT acemq.declare_queue(name, 'classic') FROM unnest('{sink, rows, echo, batch}'::text[]) name;
SELECT acemq.consumer_define('rows', 'rows', 'work', '{"dead_letters": "table", "max_attempts": 2, "retry_delay": "1 ms"}'),
       acemq.consumer_define('echo', 'echo', 'echo', '{"mode": "serve"}'),
       acemq.consumer_define('batch', 'batch', 'work_all');

-- == extension
SELECT acemq.saga_define('trip', '[{"name": "local", "action": "step", "compensation": "step", "attempts": 2},
                                   {"name": "remote", "action": {"routing_key": "echo"}, "timeout": "10 min"},
                                   {"name": "approval", "wait": "go", "timeout": "1 h"}]');

-- == plain
UPDATE acemq.settings SET max_attempts = 2, retry_delay = '1 ms';

-- == fill
-- Rows that none of the calls is about.  Every partial index on a state that lasts gets as many as the argument says.
INSERT INTO acemq.outbox (exchange, routing_key, body, caller_id, ordering_key, published_at, retired_at, not_before)
SELECT '', 'sink', '1', kind = 'sent', 'key' || n, CASE kind WHEN 'sent' THEN now() + '1 h' END,
       CASE kind WHEN 'retired' THEN now() END, CASE kind WHEN 'scheduled' THEN now() + '1 year' END
FROM unnest('{sent, retired, scheduled}'::text[]) kind, generate_series(%(first)s, %(last)s) n;

INSERT INTO acemq.idempotency SELECT scope || n, 'CONFIRMED', NULL, now(), now() + '1 day'
FROM unnest('{rows:, billing:}'::text[]) scope, generate_series(%(first)s, %(last)s) n;
INSERT INTO acemq.idempotency_result SELECT 'rows:' || n, now(), '' FROM generate_series(%(first)s, %(last)s) n;

INSERT INTO acemq.state SELECT 'n', 10 + n FROM generate_series(%(first)s, %(last)s) n;

INSERT INTO acemq.claim_check SELECT 'key' || n, '1' FROM generate_series(%(first)s, %(last)s) n;

INSERT INTO acemq.dead_letter (attempts, consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, key, claim,
                               headers, properties, body)
SELECT 1, gen_random_uuid(), 'rows', 'postgres', 'rows', 'parked', 'dead' || n, 'dead' || n, 'rows:dead' || n, 'key' || n, '{}', '', ''
FROM generate_series(%(first)s, %(last)s) n;

INSERT INTO acemq.repair (action, role, login, message_id, correlation_id, ordering_key)
SELECT 'discarded', 'postgres', 'postgres', 'gone' || n, 'gone' || n, 'gone' || n
FROM generate_series(%(first)s, %(last)s) n;

INSERT INTO acemq.saga_run (id, started_at, finished_at, waits_until, version, step_index, name, key, state, data, correlation_id)
SELECT gen_random_uuid(), now(), CASE state WHEN 'complete' THEN now() END, CASE state WHEN 'running' THEN now() + '1 year' END,
       1, 2, 'trip', state || n, state, '{}', state || n
FROM unnest('{complete, running}'::text[]) state, generate_series(%(first)s, %(last)s) n;

INSERT INTO acemq.schema_registry SELECT 1000 + n, 'subject' || n, 1, 'json', '{}', n, now()
FROM generate_series(%(first)s, %(last)s) n;

-- == backlog
INSERT INTO acemq.outbox (exchange, routing_key, body, persistent, ordering_key)
SELECT '', 'sink', '1', false, CASE WHEN mod(n, 4) = 0 THEN 'key' || mod(n, 100) END FROM generate_series(1, %(rows)s) n;

-- == messages
-- They are scheduled, sent onto the ladder, returned, held behind a failed one, and dead-lettered.
SELECT acemq.schedule_in('1 ms', '', 'sink', '1', ordering_key => 'lane'), acemq.schedule_in('1 ms', '', 'sink', '1', via => 'ladder'),
       acemq.outbox_add('', 'nowhere', '1', message_id => %(name)s || '-lost', ordering_key => 'failing'),
       acemq.outbox_add('', 'sink', '1', ordering_key => 'failing'), acemq.outbox_add('', 'gone', '1')
FROM generate_series(1, 2);
SELECT acemq.outbox_add_bytes('', 'rows', acemq.claim_check_encode('"fail"', 0), message_id => %(name)s || '-dead',
                              content_type => 'application/json');

-- == runs
SELECT acemq.saga_start('trip', '{}', %(name)s), acemq.saga_start('trip', '{"sql": "SELECT 1 / 0"}', %(name)s || '-failing'),
       acemq.saga_start('trip', '{"sql": "SELECT missing()"}', %(name)s || '-stalled');

-- == housekeeping
-- A new worker purges at once, and a run whose message is lost gets another within five seconds.
INSERT INTO acemq.idempotency VALUES ('expired', 'CONFIRMED', NULL, now(), now());
INSERT INTO acemq.saga_run (id, started_at, sent_at, version, step_index, name, key, state, data)
SELECT gen_random_uuid(), now(), '2000-01-01', 1, 0, 'trip', 'lost', 'running', '{}' FROM acemq.saga WHERE name = 'trip';
