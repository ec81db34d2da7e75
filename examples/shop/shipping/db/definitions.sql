-- What shipping reads. Every release runs this file after its migrations.

BEGIN;
SELECT acemq.deploy_begin('shipping');
SELECT acemq.grant_access('shipping_handlers', 'consumer');

SELECT acemq.declare_exchange('shop');
SELECT acemq.schema_set_compatibility('order.placed', 'full');
SELECT id FROM acemq.schema_register_as('order.placed', 1, 'json-schema',
    '{"type": "object", "required": ["id", "customer", "total", "currency"]}');

SELECT acemq.declare_queue('shipping');
SELECT acemq.bind('shipping', 'shop', 'order.placed');
SELECT acemq.consumer_define('shipping', 'shipping', 'pack',
                             '{"run_as": "shipping_handlers", "max_attempts": 3}');
SELECT * FROM acemq.deploy_end();
COMMIT;
