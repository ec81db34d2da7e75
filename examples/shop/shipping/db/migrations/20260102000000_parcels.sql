-- migrate:up
CREATE TABLE parcels (order_id bigint PRIMARY KEY, customer text NOT NULL CHECK (customer <> ''));
CREATE FUNCTION pack(o jsonb) RETURNS void LANGUAGE sql
AS $$ INSERT INTO public.parcels VALUES ((o ->> 'id')::bigint, o ->> 'customer') $$;
GRANT INSERT ON parcels TO shipping_handlers;

-- migrate:down
DROP FUNCTION pack;
DROP TABLE parcels;
