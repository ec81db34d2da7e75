-- An order commits together with its event.

CREATE TABLE orders (id bigint PRIMARY KEY, customer text NOT NULL, total numeric NOT NULL, currency text NOT NULL);

CREATE FUNCTION place_order(id bigint, customer text, total numeric, currency text) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    placed orders;
BEGIN
    INSERT INTO orders VALUES (id, customer, total, currency) RETURNING * INTO placed;
    PERFORM acemq.outbox_add('shop', 'order.placed', to_jsonb(placed),
                             message_id => 'placed-' || id, correlation_id => 'order-' || id);
END $$;

-- A webhook that is delivered twice places one order.
CREATE FUNCTION receive_order(event_id text, o jsonb) RETURNS acemq.claim LANGUAGE plpgsql AS $$
DECLARE
    claim acemq.claim := acemq.idempotency_claim('webhook:' || event_id);
BEGIN
    IF claim = 'claimed' THEN
        PERFORM place_order(o['id']::bigint, o ->> 'customer', o['total']::numeric, o ->> 'currency');
        PERFORM acemq.idempotency_confirm('webhook:' || event_id, retention => '7 days');
    END IF;
    RETURN claim;
END $$;
