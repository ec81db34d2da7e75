-- The endpoint that thanks customers for their orders. Its route is mailer.py.

BEGIN;
SELECT acemq.deploy_begin('mailer');
SELECT acemq.declare_queue('thanks');
SELECT acemq.bind('thanks', 'shop', 'order.placed');
SELECT acemq.consumer_define('thanks', 'thanks', 'acemq.endpoint', '{"run_as": "shop_mailer"}');
SELECT * FROM acemq.deploy_end();
COMMIT;
