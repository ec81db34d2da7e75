-- The calls of test_plans.py.  A line "-- == NAME" begins one, and "-- == NAME extension" one that the plain install lacks.
-- Each runs in a transaction that is rolled back, in a database that nothing relays from.
--
-- A section ":NAME" is no call.  Its text replaces :NAME in the later sections.

-- == :add
acemq.outbox_add('', 'sink', '1', message_id => 'm')
-- == :row
(SELECT currval('acemq.outbox_id_seq'))
-- == :leased
SELECT :add; UPDATE acemq.outbox SET leased_by = 'r', leased_until = now() WHERE id = :row
-- == :retired
SELECT :add; UPDATE acemq.outbox SET retired_at = now(), attempts = 1 WHERE id = :row
-- == :dead_letter
INSERT INTO acemq.dead_letter (id, failed_at, attempts, consumer_id, consumer, run_as, queue, kind, headers, properties, body)
VALUES (0, '2000-01-01', 1, gen_random_uuid(), 'rows', 'postgres', 'rows', 'parked', '{}', '\x0000', '1')
-- == :holder
:dead_letter;
UPDATE acemq.dead_letter SET lane = 1, key = 'held', consumer_id = (SELECT id FROM acemq.consumer WHERE name = 'rows') WHERE id = 0
-- == :run
acemq.saga_start('trip', '{}', 'k')
-- == :keep_for_a_day extension
SELECT set_config(format('acemq.%s_retention', kind), '1d', true) FROM unnest('{outbox, saga, dead_letter, claim_check}'::text[]) kind
-- == :keep_for_a_day plain
UPDATE acemq.settings SET outbox_retention = '1d', dead_letter_retention = '1d', claim_check_retention = '1d'

-- == outbox_add
SELECT :add, :add, acemq.outbox_add_bytes('', 'sink', '1'), acemq.outbox_add_raw('', 'sink', '1');
-- == outbox_add_many
SELECT acemq.outbox_add_many('', 'sink', '{1, 1}', message_ids => '{twice, twice}'),
       acemq.outbox_add_many('', 'sink', '{}');
-- == outbox_trigger
INSERT INTO changed VALUES (1);
-- == schedule
SELECT acemq.schedule_in('1 h', '', 'sink', '1'), acemq.schedule_at(now(), '', 'sink', '1');
-- == slip_start
SELECT acemq.slip_start('[{"exchange": "", "routing_key": "sink"}]', '1'), acemq.slip(acemq.make_message('1'));
-- == pipeline_start
SELECT acemq.declare_pipeline('line', '{only}'), acemq.pipeline_start('line', '1');

-- == outbox_cancel
SELECT acemq.outbox_cancel(:add), acemq.outbox_cancel(acemq.schedule_in('1 h', '', 'sink', '1'));
-- == cancel_generated_id
SELECT acemq.outbox_cancel(acemq.outbox_add('', 'sink', '1')), acemq.outbox_cancel('unknown');
-- == outbox_release
:retired; SELECT acemq.outbox_release('m');
-- == release_generated_id
SELECT acemq.outbox_release('unknown');
-- == outbox_release_all
SELECT acemq.outbox_release_all('other');
-- == outbox_discard
:retired; SELECT acemq.outbox_discard('m', 'test');
-- == discard_generated_id
SELECT acemq.outbox_discard('unknown', 'test');
-- == outbox_change
:retired; SELECT acemq.outbox_change(id, token, 'release') FROM acemq.outbox_retired WHERE id = :row;
SELECT acemq.outbox_change(id, token, 'discard', 'test') FROM acemq.outbox_pending WHERE id = :row;
-- == outbox_resend
:keep_for_a_day;
SELECT acemq.outbox_resend('x', now(), now(), 'y');
-- == outbox_purge
SELECT acemq.outbox_purge('1 day');

-- == outbox_claim
SELECT :add; SELECT acemq.outbox_claim(10);
-- == outbox_mark_published
:leased; SELECT acemq.outbox_mark_published(:row, 'r');
-- == keep_published
:leased; :keep_for_a_day; SELECT acemq.outbox_mark_published(:row, 'r');
-- == outbox_mark_failed
:leased; SELECT acemq.outbox_mark_failed(:row, 'test', 'r');

-- == relay_claim
SELECT :add; SELECT acemq._relay_claim('r', '1 min', 10, 1000, '{}', ARRAY[:row], NULL, NULL);
SELECT acemq.outbox_add('', 'q', '1', ordering_key => n::text) FROM generate_series(1, 3) n;
SELECT acemq._relay_claim('r', '1 min', 1, 1000, '{}', '{}', NULL, NULL);
INSERT INTO acemq.outbox (exchange, routing_key, body) SELECT '', 'q', '' FROM generate_series(1, 70);
SELECT acemq._relay_claim('r', '1 min', 400, 1000000, '{}', '{}', NULL, NULL);
INSERT INTO acemq.outbox (exchange, routing_key, body) SELECT '', 'r', '' FROM generate_series(1, 400);
SELECT acemq._relay_claim('s', '1 min', 200, 1000000, '{}', '{}', NULL, '{"was_full": true}');
INSERT INTO acemq.outbox (created_at, not_before, exchange, routing_key, body)
SELECT '2020-01-01', CASE WHEN n > 70 THEN now() END, '', 'q', '' FROM generate_series(1, 140) n;
SELECT acemq._relay_claim('r', '1 min', 10, 1000, '{}', '{}', NULL,
                          '{"immediate": {"is_draining": true}, "scheduled": {"is_draining": true}}');
SELECT acemq._is_still_locked(0, '0');
-- == relay_has_work
SELECT acemq._relay_has_work(NULL);
-- == retry_early
SELECT acemq.declare_queue('late');
INSERT INTO acemq.outbox (exchange, routing_key, body, attempts, next_attempt_at, last_error)
VALUES ('', 'late', '', 1, now() + interval '1 h', 'NO_ROUTE');
SELECT acemq._relay_declared(ARRAY[revision], '{""}', '{}') FROM acemq.declaration WHERE name = 'late';
SELECT acemq.declare_exchange('late');
INSERT INTO acemq.outbox (exchange, routing_key, ordering_key, body, attempts, next_attempt_at, last_error)
VALUES ('late', '', 'k', '', 1, now() + interval '1 h', 'NOT_FOUND');
SELECT acemq._relay_declarations('pending');
-- == relay_report
SELECT acemq._relay_report('r', '{0}', '{}', '{}', '{}', '{}');
:leased; SELECT acemq._relay_report('r', '{0}', ARRAY[:row], '{failed}', '{test}', '{false}');
:keep_for_a_day; SELECT acemq._relay_report('r', '{0}', '{}', '{}', '{}', '{}');
-- == relay_heartbeat
:leased; SELECT acemq._relay_heartbeat('5.0.0', 'r', '1 min', ARRAY[:row], '{state, idle}', '{}', NULL);
SELECT acemq._relay_heartbeat('5.0.0', 'r', '1 min', '{}', NULL, '{}', jsonb_build_object(
    'epoch', acemq._outbox_epoch(), 'issued_at', now(), 'writers', '[]'::jsonb, 'look_at', now())::text);
-- == relay_declarations
SELECT acemq._relay_declarations('all'), acemq._relay_declarations('refused');
-- == relay_purge
SELECT acemq._relay_purge();
-- == relay_pause
SELECT acemq.relay_pause(), acemq.relay_resume();

-- == idempotency
INSERT INTO acemq.idempotency VALUES ('k', 'CLAIMED', 'o', now(), now());
SELECT acemq.idempotency_claim('k'), acemq.idempotency_first_time('k'), acemq.idempotency_forget('k'),
       acemq.idempotency_confirm('k'), acemq.idempotency_confirmed('k'), acemq.idempotency_claim('k');
-- == idempotency_result
SELECT acemq.idempotency_begin('k', ''), acemq.idempotency_finish('k', ''), acemq.idempotency_begin('k', ''),
       acemq.idempotency_finish('unknown', ''), acemq.idempotency_begin('f', ''), acemq.idempotency_forget('f');
INSERT INTO acemq.idempotency_result VALUES ('unfinished', now(), '', 'o');
SELECT acemq.idempotency_forget('unfinished');
-- == idempotency_purge
INSERT INTO acemq.idempotency_result VALUES ('k', now(), '');
INSERT INTO acemq.idempotency VALUES ('k', 'CLAIMED', 'o', now(), now());
SELECT acemq.idempotency_purge();
-- == keys_of_consumers
SELECT acemq.consumer_define('lagging', 'lagging', 'work');
SELECT acemq._spare_keys('-infinity', now(), 500), acemq._forget_keys('lagging');
SELECT acemq._renew_keys('{k}', '1 day'), acemq._key_marks('{k}');
SELECT acemq._record_keys('{k, new}', '{t, t}', '1 day', '{}');
-- == endpoint
SELECT acemq.consumer_define('route', 'route', 'acemq.endpoint');
SELECT acemq._consume_admit(id, xmin::text::bigint, '{k}', '{t}', ARRAY[acemq.make_message('1')], '{1}', '{1}', NULL),
       acemq._consume_claim('k')
FROM acemq.consumer WHERE name = 'route';
SELECT acemq._consume_record(id, '{k, k}', '{t, t}', '1 day') FROM acemq.consumer WHERE name = 'route';
SELECT acemq._halt_if_ahead(id, 'k', '{1, 0, 1, 2}') FROM acemq.consumer WHERE name = 'route';
-- == state
INSERT INTO published VALUES (1);
SELECT acemq.state_add('', 'n', 'published', 1), acemq.state_add('', 'n', 'published', 2, queue => 'sink');
-- == state_send_all
-- This is how acemq.state_send_all(), which commits, reads the table.
SELECT count(*) FROM acemq._state_all_ids('n', 'published', 'bigint');
-- == state_set
SELECT acemq.state_add('', 'n', 'published', 11, 2);
SELECT acemq._state_send_ids(t, '{1, 2, 11, 11}', true, true, true)
FROM acemq._state_target_of('', 'n', 'published', 1, NULL) t;
-- == state_refresh
SELECT acemq._state_send_changed(t, '{1, 2}', true), acemq._state_refresh_page(t, '{"refresh": "view"}', true),
       acemq._state_sent_page(current_user, t, '5', 10), acemq._state_is_behind(t, now())
FROM acemq._state_target_of('', 'n', 'published', 1, NULL) t;
-- == state_diff
SELECT count(*) FROM acemq.state_diff('', 'n', 'published');
-- == state_drop
SELECT acemq.state_define('', 'defined', 'changed', '{"changed": "SELECT changed.id"}');
UPDATE acemq.consumer SET queue = 'of the original' WHERE handler = 'acemq._state_handle';
INSERT INTO changed VALUES (2);
SELECT acemq._state_heal(current_user, '', 'defined', 1, 'public.former'), acemq._state_renew(v),
       acemq.state_refresh('', 'defined')
FROM acemq.state_view v WHERE name = 'defined';
SELECT acemq.relay_resume(), acemq.state_drop('', 'defined');
-- == state_purge
SELECT acemq.state_purge('n', '0');
-- == claim_check
SELECT acemq.claim_check_get(acemq.claim_check_put('1')), acemq.claim_check_delete('unknown'), acemq.claim_check_decode(body),
       acemq.claim_check_key(body), acemq.outbox_add_bytes('', 'sink', body, message_id => 'm')
FROM acemq.claim_check_encode('1', 0) body, generate_series(1, 2);
-- == claim_check_purge
SELECT acemq.claim_check_purge('1 day');
-- == schema_registry
SELECT acemq.schema_register('s', 'json', '1'), acemq.schema_import(9, 't', 'json', '1');
SELECT acemq.schema_register_as('s', 3, 'json', '3');
SELECT acemq.schema_latest('s'), acemq.schema_versions('s'), acemq.schema_by_id(9);
-- == json_schema
SELECT acemq.schema_set_compatibility('j', 'full'), acemq.schema_register_as('j', 1, 'json-schema', '{}');
SELECT acemq.schema_check('j', 'true'), acemq.schema_validate('j', '1', 2), acemq.outbox_add('', 'sink', '1', 'j');
SELECT acemq.schema_correct('j', 1, '{"title": "j"}'), acemq.schema_stop_check('j');
-- == avro extension
SELECT acemq.schema_register('s', 'avro', '"int"');
SELECT acemq.avro_decode(acemq.avro_encode('s', '1'), 's', 1), acemq.avro_bundle('"int"', '{}'),
       acemq.schema_set_compatibility('s', 'backward_transitive'), acemq.schema_check('s', '"long"'),
       acemq.schema_register('s', 'avro', '"long"');

-- == dead_letter_retry
:dead_letter; SELECT acemq.dead_letter_retry(0);
-- == dead_letter_discard
:dead_letter; SELECT acemq.dead_letter_discard(0);
-- == correction
:dead_letter; UPDATE acemq.dead_letter SET message_id = 'm', type = 'order' WHERE id = 0;
SELECT acemq.dead_letter_check(0, '2'), acemq.dead_letter_retry(0, '2');
SELECT acemq._dead_letter_add(id, 'parked', jsonb_populate_record(acemq.make_message('2'), '{"id": "m"}'), 'why',
                              NULL, NULL, '\x0000', '2', NULL, '{}')
FROM acemq.consumer WHERE name = 'rows';
SELECT acemq.dead_letter_restore(currval('acemq.dead_letter_id_seq'));
-- == dead_letter_change
:holder; SELECT acemq.dead_letter_check_text(0, '2');
SELECT acemq.dead_letter_correct(id, '2', token::text) FROM acemq.dead_letter WHERE id = 0;
SELECT acemq.dead_letter_change(id, token::text, 'discard') FROM acemq.dead_letter WHERE id = 0;
-- == correct_claim_check
:holder; UPDATE acemq.dead_letter SET claim = 'claim' WHERE id = 0;
SELECT acemq.dead_letter_check(0, '2');
-- == dead_letter_ids
SELECT acemq.dead_letter_ids(), acemq.dead_letter_ids(0, 10, 'group');
-- == first_bodies
:dead_letter; UPDATE acemq.dead_letter SET corrected_at = '2000-01-01', first_body = '0' WHERE id = 0;
SELECT acemq._purge_expired((acemq._purge_expired(NULL)).places);
-- == waiting
:dead_letter; UPDATE acemq.dead_letter SET awaits = '{"event": "e"}', consumer_id = gen_random_uuid() WHERE id = 0;
SELECT acemq._release_in_turn(NULL, NULL);
SELECT acemq._poll_waiting(), (SELECT count(*) FROM acemq._check_awaited_releases());
SELECT acemq._release_in_turn(NULL, NULL);
-- == held_rows
INSERT INTO acemq.dead_letter (id, attempts, consumer_id, consumer, run_as, queue, kind, headers, properties, body, lane)
VALUES (0, 0, gen_random_uuid(), 'dropped', 'postgres', 'holding', 'held', '{}', '\x0000', '1', 7);
SELECT acemq.consumer_define('holding', 'holding', 'work', '{"ordered_by": "id"}');
SELECT acemq._held_read(id, '{"list": 10, "rule": 1, "kept": [0]}', '') FROM acemq.consumer WHERE name = 'holding';
SELECT acemq._held_read(id, '{"list": 10, "rule": 1, "kept": [0], "before": 100}', '')
FROM acemq.consumer WHERE name = 'holding';
SELECT acemq._held_read(id, '{"list": 10, "rule": 1, "kept": [0]}', '') FROM acemq.consumer WHERE name = 'holding';
SELECT acemq._held_write(id, '{"sorted": [{"id": 0, "lane": 7}], "failed": [{"id": 0, "attempts": 1}], "trial": true,
                               "appended": [{"lane": 7, "key": "k", "properties": [0, 2], "body": [2, 1]}]}',
                         '\x000031', '')
FROM acemq.consumer WHERE name = 'holding';
SELECT acemq._dead_letter_add(id, 'parked', acemq.make_message('1'), 'why', NULL, NULL, '\x0000', '1', NULL,
                              '{"id": 0, "lane": 7}')
FROM acemq.consumer WHERE name = 'holding';
SELECT acemq._held_read(id, '{"finished": [0], "returned": [0], "fetch": [[7, 10, 0]]}', '')
FROM acemq.consumer WHERE name = 'holding';
-- == held_key
:holder; UPDATE acemq.consumer SET stopped = '{}' WHERE name = 'rows';
SELECT problem FROM acemq.consumers;
SELECT * FROM acemq.consumer_resume_effects('rows');
SELECT acemq.consumer_resume('rows'), acemq.dead_letter_retry(0, '2'), acemq.idempotency_purge(), acemq.dead_letter_discard(0);
-- == retention
:keep_for_a_day; :dead_letter;
INSERT INTO acemq.claim_check VALUES ('old', '1', '2000-01-01');
INSERT INTO acemq.saga_run (id, started_at, finished_at, version, name, state, data)
VALUES (gen_random_uuid(), now(), '2000-01-01', 1, 'trip', 'complete', '{}');
DO $$
DECLARE
    purge record := acemq._purge_expired(NULL);
BEGIN
    WHILE purge.more LOOP
        purge := acemq._purge_expired(purge.places);
    END LOOP;
END $$;

-- == saga_start extension
SELECT :run, :run, acemq.saga_id('trip', 'k');
-- == saga_signal extension
SELECT acemq.saga_signal(:run, 'go');
-- == saga_cancel extension
SELECT acemq.saga_cancel(:run);
-- == withdraw_sent_request extension
SELECT acemq._cancel_by_caller_id('gone');
-- == saga_retry extension
SELECT acemq.saga_retry(:run);
UPDATE acemq.saga_run SET state = 'unresolved', unresolved = '{local}', finished_at = now() WHERE name = 'trip' AND key = 'k';
SELECT acemq.saga_retry(:run);
-- == saga_late_reply extension
SELECT :run;
UPDATE acemq.saga_run SET state = 'unresolved', unresolved = '{local}', unanswered = '{"local": 9}', step_index = NULL
WHERE name = 'trip' AND key = 'k';
SELECT acemq._saga_begin_step(acemq.make_message('{}', correlation_id => concat_ws(':', :run, 9)));
-- == saga_stalled extension
SELECT :run; UPDATE acemq.saga_run SET problem = 'test', retry_at = now() WHERE name = 'trip' AND key = 'k';
-- The worker does this for the sagas that are consuming, with this setting.
SET LOCAL enable_seqscan = off; SELECT acemq._saga_try_due('trip', 'sink', 100);
-- == saga_purge extension
SELECT acemq.saga_purge('1 day'), acemq.saga_purge('0', :run);
-- == saga_drop extension
SELECT acemq.saga_define('other', '[{"name": "a", "action": "step"}]'), acemq.saga_drop('other');

-- == find_message
SELECT acemq.find_message(:add);
-- == find_message_rows
SELECT acemq.outbox_body(row_id), acemq.outbox_copies(ARRAY[row_id]), acemq.outbox_retention() FROM acemq.find_message_rows(:add);
-- == find_without_scopes
INSERT INTO acemq.idempotency SELECT n, 'CONFIRMED', NULL, now(), 'infinity' FROM generate_series(1, 600) n;
SELECT acemq.find_message('m');
-- == doctor
SELECT acemq.doctor();
-- == locked_message
SELECT :add, acemq._first_messages_xmax();
-- == status
TABLE acemq.status;
-- == metrics
TABLE acemq.metrics;
-- == views
TABLE acemq.consumers; TABLE acemq.queues; TABLE acemq.topology; SELECT acemq.definitions(), acemq.diagram();

-- == topology
SELECT acemq.declare_exchange('x'), acemq.declare_exchange('y'), acemq.declare_queue('q'), acemq.declare_stream('s'),
       acemq.bind('q', 'x'), acemq.unbind('q', 'x'), acemq.bind_exchange('y', 'x'), acemq.unbind_exchange('y', 'x'),
       acemq.undeclare('queue', 'q');
-- == consumers
SELECT acemq.consumer_create('c', 'sink', 'work'), acemq.consumer_alter('c', prefetch => 5), acemq.consumer_pause('c'),
       acemq.consumer_resume('c'), acemq.consumer_drop('c');
-- == consumer_defer
SELECT acemq.consumer_create('c', 'sink', 'work'), acemq.consumer_defer('c', 'event');
-- == consumer_skip
SELECT acemq.consumer_create('c', 'sink', 'work', on_error => 'stop');
UPDATE acemq.consumer SET stopped = '{"message": "m"}' WHERE name = 'c';
SELECT acemq.consumer_change('c', 'stale', 'skip'), acemq.consumer_skip('c');
-- == consumer_scope
INSERT INTO acemq.idempotency SELECT scope || ':' || 1, 'CONFIRMED', NULL, now(), 'infinity' FROM unnest('{c, other}'::text[]) scope;
SELECT acemq.consumer_create('c', 'sink', 'work'), acemq.consumer_alter('c', idempotency_scope => 'other');
-- == deploy
SELECT acemq.deploy_begin(); SELECT acemq.declare_queue('q'); SELECT acemq.consumer_define('rows', 'q', 'work'); SELECT acemq.deploy_end();
-- == deploy_rename
SET LOCAL acemq.deploy_strict = off;
SELECT acemq.deploy_begin(); SELECT acemq.consumer_define('first', 'sink', 'work'); SELECT acemq.deploy_end();
SET LOCAL acemq.deploy_strict = off;
SELECT acemq.deploy_begin(); SELECT acemq.consumer_define('second', 'sink', 'work'); SELECT acemq.deploy_end();
-- == abandoned_queue
SELECT acemq.deploy_begin(); SELECT acemq.declare_queue('abandoned'); SELECT acemq.deploy_end();
SELECT acemq.deploy_begin(); SELECT acemq.deploy_end();
SELECT acemq.deploy_try_begin('versioned', 1); SELECT acemq.deploy_end();
-- == outdated_runs extension
SELECT acemq._outdated_runs(jsonb_object_agg(name, '')) FROM acemq.saga;
-- == renamed_role
CREATE ROLE old_name LOGIN; SELECT acemq.consumer_create('of_role', 'sink', 'work', run_as => 'old_name');
ALTER ROLE old_name RENAME TO new_name; SELECT acemq.consumer_drop('of_role'); DROP ROLE new_name;
-- == former_consumers
TABLE acemq.former_consumers;
INSERT INTO acemq.former_consumer (name, run_as, consumer) VALUES ('old', 'postgres', '{}');
SELECT acemq.former_consumer_drop(id) FROM acemq.former_consumer;
-- == deploy_stream_reader
SELECT acemq._inherit_position('batch', jsonb_populate_record(NULL::acemq.consumer_position,
                                                              jsonb_build_object('consumer', gen_random_uuid(), 'start', 'first')));
-- == removed_saga extension
SELECT acemq._saga_has_runs('old', true),
       acemq._rename_kept_runs(jsonb_populate_record(NULL::acemq.former_consumer, '{"saga_name": "old"}'), 'new');
-- == consumer_move
SELECT acemq.outbox_add('', 'old', '1'); SELECT acemq._readdress('old', 'new');
-- == values
SELECT acemq.accept(), acemq.retry(), acemq.postpone('1 s'), acemq.reject(), acemq.park(), acemq.version(), acemq.key_id(''),
       acemq.partition('k', 2), acemq.partitioned_routing_key('b', 'k', 2);

-- == access last
-- A grant on the schema makes every session plan anew, so this runs once, at the end.
SELECT acemq.grant_access('plain_relay', 'producer'), acemq.revoke_access('plain_relay', 'producer');
