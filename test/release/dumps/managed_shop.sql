-- A database in use, with the plain SQL install.  make_dump.py runs this as its owner and keeps the dump.

CREATE TABLE orders (id integer PRIMARY KEY);
CREATE TRIGGER publish AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION acemq.outbox_trigger('orders', 'order');
CREATE VIEW relay_health AS SELECT * FROM acemq.status;
CREATE VIEW numbers AS SELECT * FROM acemq.metrics;
CREATE VIEW findings AS SELECT * FROM acemq.doctor();
CREATE VIEW waiting AS SELECT * FROM acemq.outbox_pending;
CREATE FUNCTION remind(id integer) RETURNS text LANGUAGE sql
    RETURN acemq.outbox_add('orders', 'order.reminded', jsonb_build_object('id', id));

SELECT acemq.grant_access('had_' || access, access)
FROM unnest('{producer,stores,operator,tables,backup,consumer,topology,requester,tester,admin}'::text[]) access;
GRANT INSERT ON orders TO had_producer;
UPDATE acemq.settings SET max_attempts = 1, origin = 'shop';

SELECT acemq.declare_exchange('orders'), acemq.declare_queue('events'), acemq.bind('events', 'orders', '#');

SELECT acemq.outbox_add('orders', 'order.retired', '"retired"', message_id => 'retired');
SELECT acemq.outbox_mark_failed(id, 'no queue') FROM acemq.outbox_claim();
SELECT acemq.outbox_add('orders', 'order.leased', '"leased"');
SELECT acemq.outbox_claim(1, '1 ms');
INSERT INTO orders VALUES (1);
SELECT acemq.outbox_add_raw('orders', 'order.raw', '\x00ff', '{"content_type": "image/png"}', '{"tenant": "Zürich"}');
SELECT acemq.outbox_add('orders', 'order.large', acemq.claim_check_encode('\x01020304', 0));
SELECT acemq.schedule_at('2100-01-01 00:00+00', 'orders', 'order.later', '"later"', message_id => 'later');

SELECT acemq.idempotency_claim('claimed', lease => '24 days', owner => 'me');
SELECT acemq.idempotency_begin('confirmed', 'request', owner => 'me');
SELECT acemq.idempotency_finish('confirmed', 'answer', owner => 'me');
UPDATE acemq.idempotency SET expires_at = expires_at + '70 years';
SELECT acemq.schema_register('order', 'avro', definition) FROM unnest(ARRAY['"int"', '"long"']) definition;

-- A deploy names a JSON schema, and a request of that type, which counts as sent, names a queue for replies.
BEGIN;
SELECT acemq.deploy_begin('schemas');
SELECT acemq.schema_register_as('parcel.weighed', 1, 'json-schema',
    '{"properties": {"grams": {"type": "integer"}, "tags": {"uniqueItems": true}}}');
SELECT acemq.deploy_end();
SELECT acemq.outbox_add('', 'parcel.weighed', '{"grams": 5}', reply_to => 'audit');
DELETE FROM acemq.outbox WHERE routing_key = 'parcel.weighed';
COMMIT;

-- A release has given a consumer a new event, and has been rolled back with a deferral of that event.
CREATE FUNCTION release_weighing(keys text[], subjects text[], deferred text[] = '{}') RETURNS void LANGUAGE sql AS $$
    SELECT acemq.deploy_begin('weighing');
    SELECT acemq.declare_exchange('scales'), acemq.declare_queue('weighing');
    SELECT acemq.bind('weighing', 'scales', key) FROM unnest(keys) key;
    SELECT acemq.schema_register_as(subject, 1, 'json-schema', '{"required": ["kilos"]}') FROM unnest(subjects) subject;
    SELECT acemq.consumer_define('weighing', 'weighing', 'take_back');
    SELECT acemq.consumer_defer('weighing', event) FROM unnest(deferred) event;
    SELECT acemq.deploy_end();
$$;
SELECT release_weighing('{weighed}', '{}');
SELECT release_weighing('{weighed, weighed.v2}', '{weighed.v2}');
SELECT release_weighing('{weighed, weighed.v2}', '{}', deferred => '{weighed.v2}');
DROP FUNCTION release_weighing;

-- A repair is on record.
SELECT acemq.outbox_add('orders', 'order.unwanted', '"unwanted"', message_id => 'unwanted');
UPDATE acemq.outbox SET retired_at = now() WHERE message_id = 'unwanted';
SELECT acemq.outbox_discard('unwanted', 'not wanted');
