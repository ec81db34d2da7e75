-- Deploys and dead letters, in either install.  make_dump.py runs this while messages flow.

SELECT acemq.grant_access('had_consumer', 'consumer');

CREATE TABLE returned (payload jsonb);
GRANT ALL ON returned TO had_consumer;
CREATE FUNCTION take_back(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF m.payload = '"damaged"' THEN
        RAISE 'cannot be taken back';
    END IF;
    INSERT INTO public.returned VALUES (m.payload);
END $$;

-- The second deploy leaves a queue behind, and stores its version.
BEGIN;
SELECT acemq.deploy_begin('queues');
SELECT acemq.declare_queue(name) FROM unnest('{returns_v1,returns_v2,audit,obsolete}'::text[]) name;
SELECT acemq.deploy_end();
COMMIT;
SELECT acemq.topology_wait();
BEGIN;
SELECT acemq.deploy_try_begin('queues', 2);
SELECT acemq.declare_queue(name) FROM unnest('{returns_v1,returns_v2,audit}'::text[]) name;
SELECT acemq.deploy_end();
COMMIT;

-- Two deploys name one queue, so the first keeps a claim on it.
BEGIN;
SELECT acemq.deploy_begin('archive queue'), acemq.declare_queue('archive');
SELECT acemq.deploy_end();
SELECT acemq.deploy_begin('shared queue'), acemq.declare_queue('archive');
SELECT acemq.deploy_end();
COMMIT;

SELECT acemq.outbox_add('', 'returns_v1', '"damaged"', message_id => 'damaged', correlation_id => 'order-1');
SELECT acemq.outbox_add('', 'audit', '"audited"', message_id => 'audited');

-- A published table with a deleted row, whose messages count as sent.
BEGIN;
CREATE TABLE parcels (id int PRIMARY KEY, weight int);
GRANT ALL ON parcels TO PUBLIC;
CREATE TRIGGER publish AFTER INSERT OR UPDATE OR DELETE ON parcels
FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('parcels', 'parcel', 'parcels', 'id');
INSERT INTO parcels VALUES (1, 5), (2, 7);
DELETE FROM parcels WHERE id = 2;
DELETE FROM acemq.outbox WHERE exchange = 'parcels';
COMMIT;

-- A published view of two tables, whose messages count as sent too.
BEGIN;
CREATE TABLE depots (id int PRIMARY KEY, town text);
CREATE TABLE shelves (id int PRIMARY KEY, depot int, label text);
CREATE VIEW depot_sizes AS
SELECT id, town, (SELECT count(*) FROM shelves WHERE depot = depots.id) AS shelves FROM depots;
GRANT ALL ON depots, shelves, depot_sizes TO PUBLIC;
INSERT INTO depots VALUES (1, 'Bern'), (2, 'Graz');
INSERT INTO shelves VALUES (1, 1, 'top');
SELECT acemq.state_define('depots', 'depot', 'depot_sizes',
    '{"depots": "SELECT changed.id", "shelves": "SELECT changed.depot"}', columns => '{"shelves": ["depot"]}');
SELECT acemq.state_add('depots', 'depot', 'depot_sizes', id) FROM depots;
DELETE FROM acemq.outbox WHERE exchange = 'depots';
COMMIT;

\connect - had_consumer
SELECT acemq.consumer_define('audit', 'audit', 'take_back', '{"ordered_by": "routing_key"}');
BEGIN;
SELECT acemq.deploy_begin('returns');
SELECT acemq.consumer_define('returns', 'returns_v1', 'take_back', '{"dead_letters": "table"}');
SELECT acemq.deploy_end();
COMMIT;
DO $$ BEGIN
    WHILE NOT EXISTS (SELECT FROM acemq.dead_letters, returned) LOOP PERFORM pg_sleep(0.1); END LOOP;
END $$;

-- A consumer that has not finished its move to another queue.
SELECT acemq.consumer_pause('returns');
DO $$ BEGIN
    WHILE (SELECT state FROM acemq.consumers WHERE name = 'returns') <> 'paused' LOOP PERFORM pg_sleep(0.1); END LOOP;
END $$;
BEGIN;
SELECT acemq.deploy_begin('returns');
SELECT acemq.consumer_define('returns', 'returns_v2', 'take_back', '{"dead_letters": "table"}');
SELECT acemq.deploy_end();
COMMIT;

-- A deploy removes a paused consumer, and keeps its state.
BEGIN;
SELECT acemq.deploy_begin('archive');
SELECT acemq.consumer_define('archive', 'archive', 'take_back');
SELECT acemq.deploy_end();
COMMIT;
SELECT acemq.consumer_pause('archive');
BEGIN;
SELECT acemq.deploy_begin('archive');
SELECT acemq.deploy_end();
COMMIT;
