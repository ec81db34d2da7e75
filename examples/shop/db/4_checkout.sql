-- The local steps of the checkout saga. Replies are merged into the data, so the order is kept
-- under "cart", where a reply's own "id" or "total" cannot replace its fields.

CREATE TABLE reservations (order_id bigint PRIMARY KEY);

CREATE FUNCTION reserve(data jsonb) RETURNS void LANGUAGE sql
AS $$ INSERT INTO reservations VALUES ((data -> 'cart' ->> 'id')::bigint) $$;

CREATE FUNCTION unreserve(data jsonb) RETURNS void LANGUAGE sql
AS $$ DELETE FROM reservations WHERE order_id = (data -> 'cart' ->> 'id')::bigint $$;

CREATE FUNCTION confirm(data jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    cart jsonb := data -> 'cart';
BEGIN
    IF data ->> 'paid' IS DISTINCT FROM 'true' THEN
        RAISE '%', coalesce(data ->> 'reason', 'not paid');  -- the saga compensates its steps
    END IF;
    PERFORM place_order((cart ->> 'id')::bigint, cart ->> 'customer', (cart ->> 'total')::numeric,
                        cart ->> 'currency');
END $$;
