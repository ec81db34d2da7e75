-- The checkout saga, which needs the extension.

BEGIN;
SELECT acemq.deploy_begin('checkout');
SELECT acemq.saga_define('checkout', '[
    {"name": "reserve", "action": "reserve", "compensation": "unreserve"},
    {"name": "pay", "action": {"routing_key": "charge"}, "compensation": {"routing_key": "refund"}, "timeout": "30 s"},
    {"name": "confirm", "action": "confirm"}]');
SELECT * FROM acemq.deploy_end();
COMMIT;
