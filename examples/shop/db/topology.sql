-- The first version of the definitions, which has no consumer yet.

BEGIN;
SELECT acemq.deploy_begin('shop');
SELECT acemq.declare_exchange('shop');
SELECT acemq.declare_queue('billing');
SELECT acemq.bind('billing', 'shop', 'order.placed');
SELECT * FROM acemq.deploy_end();
COMMIT;
