-- A stand-in for the service that answers the saga's requests.

-- A declined card is an answer. An error would leave a dead letter, whose retry could charge it.
CREATE FUNCTION charge_card(data jsonb) RETURNS jsonb LANGUAGE plpgsql AS $$
BEGIN
    IF ((data -> 'cart' ->> 'total')::numeric BETWEEN 0 AND 100) IS NOT TRUE THEN
        RETURN '{"paid": false, "reason": "card declined"}';
    END IF;
    RETURN '{"paid": true}';
END $$;
CREATE FUNCTION refund_card(data jsonb) RETURNS jsonb LANGUAGE sql RETURN '{"paid": false}'::jsonb;

BEGIN;
SELECT acemq.deploy_begin('payments');
SELECT acemq.declare_queue('charge'), acemq.declare_queue('refund');
SELECT acemq.consumer_define('charge', 'charge', 'charge_card', '{"mode": "serve", "dead_letters": "table"}');
SELECT acemq.consumer_define('refund', 'refund', 'refund_card', '{"mode": "serve", "dead_letters": "table"}');
SELECT * FROM acemq.deploy_end();
COMMIT;
