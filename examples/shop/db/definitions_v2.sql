-- The next version of definitions.sql, which renames a queue and allows more attempts.

BEGIN;
SELECT acemq.deploy_begin('shop');
SELECT id FROM acemq.schema_register_as('order.placed', 1, 'json-schema',
    '{"type": "object", "required": ["id", "customer", "total", "currency"]}');
SELECT acemq.declare_exchange('shop');

SELECT acemq.declare_queue('invoicing');
SELECT acemq.bind('invoicing', 'shop', 'order.placed');
SELECT acemq.consumer_define('billing', 'invoicing', 'bill', '{"run_as": "shop_handlers", "max_attempts": 5}');

SELECT acemq.declare_queue('mail');
SELECT acemq.bind('mail', 'shop', 'invoice.written');
SELECT acemq.consumer_define('mail', 'mail', 'queue_mail', '{"run_as": "shop_handlers"}');

SELECT * FROM acemq.deploy_end();
COMMIT;
