-- The first version of the definitions, which has no consumer yet.

BEGIN;
SELECT acemq.deploy_begin('shop');
SELECT id FROM acemq.schema_register_as('order.placed', 1, 'json-schema',
    '{"type": "object", "required": ["id", "customer", "total", "currency"]}');
SELECT acemq.declare_exchange('shop');
SELECT acemq.declare_queue('billing');
SELECT acemq.bind('billing', 'shop', 'order.placed');
SELECT * FROM acemq.deploy_end();
COMMIT;
