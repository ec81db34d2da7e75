-- An order commits together with its event.

CREATE TABLE orders (
    id bigint PRIMARY KEY,
    customer text NOT NULL CHECK (customer <> ''),
    total numeric NOT NULL CHECK (total >= 0 AND total < 'Infinity'),  -- refuses NaN too
    currency text NOT NULL
);

CREATE FUNCTION place_order(id bigint, customer text, total numeric, currency text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO orders VALUES (id, customer, total, currency);
    PERFORM acemq.outbox_add('shop', 'order.placed',
                             jsonb_build_object('id', id, 'customer', customer, 'total', total, 'currency', currency),
                             message_id => 'placed-' || id, correlation_id => 'order-' || id,
                             ordering_key => 'order-' || id, version => 1);
END $$;

-- A webhook that is delivered twice places one order.
CREATE FUNCTION receive_order(event_id text, o jsonb) RETURNS acemq.claim LANGUAGE plpgsql AS $$
DECLARE
    event_key text := 'webhook:' || nullif(event_id, '');
    claim acemq.claim := acemq.idempotency_claim(event_key);
BEGIN
    IF claim = 'claimed' THEN
        PERFORM place_order((o ->> 'id')::bigint, o ->> 'customer', (o ->> 'total')::numeric, o ->> 'currency');
        PERFORM acemq.idempotency_confirm(event_key, retention => '7 days');
    END IF;
    RETURN claim;
END $$;
