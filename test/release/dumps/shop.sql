-- A database in use.  make_dump.py runs this under a release and keeps the dump.

CREATE TABLE orders (id integer PRIMARY KEY);
CREATE VIEW relay_health AS SELECT * FROM acemq.status;
CREATE VIEW stuck AS SELECT * FROM acemq.outbox_retired;
CREATE VIEW waiting AS SELECT * FROM acemq.outbox_pending;
CREATE FUNCTION place_order(id integer) RETURNS text LANGUAGE sql
BEGIN ATOMIC
    INSERT INTO orders VALUES (id);
    SELECT acemq.outbox_add('orders', 'order.placed', jsonb_build_object('id', id), message_id => 'order-' || id);
END;

SELECT acemq.grant_access('had_' || access, access) FROM unnest('{producer,stores,operator,tables,backup}'::text[]) access;
GRANT INSERT ON orders TO had_producer;

-- Retired by the relay: the broker has no such exchange.
SELECT acemq.outbox_add('orders', 'order.lost', '"retired"', message_id => 'retired');
DO $$ BEGIN WHILE NOT EXISTS (SELECT FROM stuck) LOOP PERFORM pg_sleep(0.1); END LOOP; END $$;

-- The rest waits.
ALTER SYSTEM SET acemq.relay = off;
SELECT pg_reload_conf();
DO $$ BEGIN WHILE (SELECT state FROM relay_health) IN ('idle', 'relaying') LOOP PERFORM pg_sleep(0.1); END LOOP; END $$;

SELECT place_order(1);
SELECT acemq.outbox_add('orders', 'order.scanned', '\x00ff'::bytea, message_id => 'all-options', type => 'Scan',
                        headers => '{"tenant": "Zürich", "items": 3}', correlation_id => 'c', causation_id => 'order-1',
                        version => 2, content_type => 'image/png', priority => 5, expiration => '1 hour',
                        reply_to => 'answers', ordering_key => 'k');
SELECT acemq.outbox_add('orders', 'order.large', acemq.claim_check_encode('\x01020304', 0), message_id => 'checked');
SELECT acemq.schedule_at('2020-01-01 00:00+00', 'orders', 'order.due', '"due"', message_id => 'due');
SELECT acemq.schedule_at('2020-01-01 00:00+00', 'orders', 'order.due', '"ladder"', message_id => 'ladder', via => 'ladder');
SELECT acemq.schedule_at('2100-01-01 00:00+00', 'orders', 'order.due', '"later"', message_id => 'later');

SELECT acemq.idempotency_claim('claimed', lease => '70 years', owner => 'me');
SELECT acemq.idempotency_begin('confirmed', 'request', owner => 'me');
SELECT acemq.idempotency_finish('confirmed', 'answer', retention => '70 years', owner => 'me');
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
    SELECT acemq.consumer_define('weighing', 'weighing', 'take_back', '{"run_as": "had_consumer"}');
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
