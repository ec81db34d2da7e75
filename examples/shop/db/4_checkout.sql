-- The local steps of the checkout saga.

CREATE TABLE reservations (order_id bigint PRIMARY KEY);

CREATE FUNCTION reserve(o jsonb) RETURNS void LANGUAGE sql
AS $$ INSERT INTO reservations VALUES ((o ->> 'id')::bigint) $$;

CREATE FUNCTION unreserve(o jsonb) RETURNS void LANGUAGE sql
AS $$ DELETE FROM reservations WHERE order_id = (o ->> 'id')::bigint $$;

CREATE FUNCTION confirm(o jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM place_order((o ->> 'id')::bigint, o ->> 'customer', (o ->> 'total')::numeric, 'EUR');
END $$;
