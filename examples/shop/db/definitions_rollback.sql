-- The rollback of definitions_v3.sql. It is definitions.sql, with the lines that its error asks for.

BEGIN;
SELECT acemq.deploy_begin('shop');
SELECT id FROM acemq.schema_register_as('order.placed', 1, 'json-schema',
    '{"type": "object", "required": ["id", "customer", "total", "currency"]}');
SELECT acemq.declare_exchange('shop');

SELECT acemq.declare_queue('billing');
SELECT acemq.bind('billing', 'shop', 'order.placed');
SELECT acemq.consumer_define('billing', 'billing', 'bill', '{"run_as": "shop_handlers", "max_attempts": 3}');

SELECT acemq.declare_queue('mail');
SELECT acemq.bind('mail', 'shop', 'invoice.written');
SELECT acemq.consumer_define('mail', 'mail', 'queue_mail', '{"run_as": "shop_handlers"}');

-- Refunds keep arriving, and wait until a release can read them.
SELECT acemq.bind('billing', 'shop', 'order.refunded');
SELECT acemq.consumer_defer('billing', 'order.refunded');
-- The events of mail have no schema, so acemq cannot rule out that it gets a refund.
SELECT acemq.consumer_defer('mail', 'order.refunded');

SELECT * FROM acemq.deploy_end();
COMMIT;
