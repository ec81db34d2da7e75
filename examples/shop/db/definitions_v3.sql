-- A later version of definitions.sql, in which billing also takes refunds. It needs 5_refunds.sql.

BEGIN;
SELECT acemq.deploy_begin('shop');
SELECT id FROM acemq.schema_register_as('order.placed', 1, 'json-schema',
    '{"type": "object", "required": ["id", "customer", "total", "currency"]}');
SELECT id FROM acemq.schema_register_as('order.refunded', 1, 'json-schema', '{"type": "object", "required": ["id"]}');
SELECT acemq.declare_exchange('shop');

SELECT acemq.declare_queue('billing');
SELECT acemq.bind('billing', 'shop', 'order.placed');
SELECT acemq.bind('billing', 'shop', 'order.refunded');
SELECT acemq.consumer_define('billing', 'billing', 'bill_or_credit', '{"run_as": "shop_handlers", "max_attempts": 3}');

SELECT acemq.declare_queue('mail');
SELECT acemq.bind('mail', 'shop', 'invoice.written');
SELECT acemq.consumer_define('mail', 'mail', 'queue_mail', '{"run_as": "shop_handlers"}');

SELECT * FROM acemq.deploy_end();
COMMIT;
