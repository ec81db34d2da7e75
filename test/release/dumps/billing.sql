-- A database that receives.  make_dump.py runs this before shop.sql.

SELECT acemq.grant_access('had_' || access, access) FROM unnest('{consumer,topology,requester,tester,admin}'::text[]) access;

CREATE TABLE effects (what text, payload jsonb, attempt integer, who name DEFAULT current_user);
CREATE TABLE outage AS SELECT true AS going_on;
GRANT ALL ON effects, outage TO had_consumer;
CREATE VIEW consumer_health AS SELECT * FROM acemq.consumers;
CREATE VIEW declared AS SELECT * FROM acemq.topology;
CREATE VIEW runs AS SELECT * FROM acemq.sagas;
CREATE VIEW numbers AS SELECT * FROM acemq.metrics;
CREATE VIEW findings AS SELECT * FROM acemq.doctor();

CREATE FUNCTION note(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF m.payload = '"retried"' AND EXISTS (SELECT FROM outage) THEN
        RAISE 'not now';
    END IF;
    INSERT INTO effects VALUES (m.queue, m.payload, m.attempt);
END $$;
CREATE FUNCTION reserve(data jsonb) RETURNS void LANGUAGE sql AS $$ INSERT INTO effects VALUES ('reserve', data) $$;
CREATE FUNCTION ship(data jsonb) RETURNS void LANGUAGE sql AS $$ INSERT INTO effects VALUES ('ship', data) $$;
CREATE FUNCTION pay(data jsonb) RETURNS jsonb LANGUAGE sql AS $$ SELECT '{"paid": true}'::jsonb $$;

SELECT acemq.declare_exchange('invoices', unroutable => 'drop'), acemq.declare_queue('billing'),
       acemq.bind('billing', 'invoices', 'invoice.*'), acemq.declare_queue('payments', 'classic'),
       acemq.declare_stream('ledger', max_age => '30 days');

SET ROLE had_consumer;
SELECT acemq.consumer_create('billing', 'billing', 'note', max_attempts => 3, retry_delay => '1 min');
SELECT acemq.consumer_create('ledger', 'ledger', 'note', stream_offset => 'first');
SELECT acemq.consumer_create('payments', 'payments', 'pay', mode => 'serve'), acemq.consumer_pause('payments');
SELECT acemq.saga_define('checkout', '[{"name": "reserve", "action": "reserve"},
    {"name": "pay", "action": {"routing_key": "payments"}, "timeout": "20 days", "attempts": 3},
    {"name": "ship", "action": "ship"}]');
RESET ROLE;

-- A used key, a waiting retry, a position, and a run that waits for a reply.
SELECT acemq.outbox_add('invoices', 'invoice.due', to_jsonb(id), message_id => id) FROM unnest('{handled,retried}'::text[]) id;
SELECT acemq.outbox_add('', 'ledger', to_jsonb(n), message_id => 'entry-' || n) FROM generate_series(1, 2) n;
SELECT acemq.saga_start('checkout', '{"order": 1}', 'at-pay');
DO $$ BEGIN
    WHILE (SELECT count(*) FROM effects) < 4 OR (SELECT sum(retried) FROM consumer_health) < 1 LOOP
        PERFORM pg_sleep(0.1);
    END LOOP;
END $$;

-- A run that is stalled, because its role lacks a grant.
CREATE TABLE refunds (data jsonb);
CREATE FUNCTION refund(data jsonb) RETURNS void LANGUAGE sql AS $$ INSERT INTO refunds VALUES (data) $$;
SELECT acemq.saga_define('refund', '[{"name": "refund", "action": "refund"}]', run_as => 'had_consumer');
SELECT acemq.saga_start('refund', '{"order": 3}', 'stalled');
DO $$ BEGIN
    WHILE NOT EXISTS (SELECT FROM runs WHERE problem IS NOT NULL) LOOP PERFORM pg_sleep(0.1); END LOOP;
END $$;

-- A run whose first step is in the broker.
SELECT acemq.consumer_pause('saga:checkout');
DO $$ BEGIN
    WHILE (SELECT state FROM consumer_health WHERE name = 'saga:checkout') <> 'paused' LOOP PERFORM pg_sleep(0.1); END LOOP;
END $$;
SELECT acemq.saga_start('checkout', '{"order": 2}', 'at-reserve');
SELECT acemq.outbox_sweep();
DELETE FROM outage;

SELECT acemq.schema_set_compatibility('invoice', 'backward');
SELECT acemq.declare_exchange('archive'), acemq.bind_exchange('archive', 'invoices', '#');
SELECT acemq.outbox_add_raw('archive', 'raw', '\x00ff', '{"content_type": "image/png"}', not_before => '2100-01-01');

-- So that the dump means the same in any year.
UPDATE acemq.idempotency SET expires_at = expires_at + '70 years';
