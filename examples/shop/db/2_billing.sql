-- The handlers that write an invoice and queue its mail.

CREATE TABLE rates (currency text PRIMARY KEY, in_euros numeric NOT NULL);
INSERT INTO rates VALUES ('EUR', 1);

-- The primary keys refuse a message that comes again after the consumer has forgotten its id.
CREATE TABLE invoices (
    order_id bigint PRIMARY KEY,
    euros numeric NOT NULL CHECK (euros >= 0 AND euros < 'Infinity')
);
CREATE TABLE mails (
    order_id bigint PRIMARY KEY,
    recipient text NOT NULL CHECK (recipient <> ''),
    subject text NOT NULL
);

CREATE FUNCTION bill(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    rate numeric := (SELECT in_euros FROM rates WHERE currency = m.payload ->> 'currency');
BEGIN
    IF m.version <> 1 THEN
        RAISE 'unknown version %', m.version;
    END IF;
    IF rate IS NULL THEN
        RAISE 'no rate for %', m.payload ->> 'currency';
    END IF;
    INSERT INTO invoices VALUES ((m.payload ->> 'id')::bigint, (m.payload ->> 'total')::numeric * rate);
    PERFORM acemq.outbox_add('shop', 'invoice.written', m.payload, message_id => 'invoiced-' || m.id,
                             ordering_key => 'order-' || (m.payload ->> 'id')::bigint);
END $$;

CREATE FUNCTION queue_mail(o jsonb) RETURNS void LANGUAGE sql
AS $$ INSERT INTO mails VALUES ((o ->> 'id')::bigint, o ->> 'customer', 'Your invoice for order ' || (o ->> 'id')) $$;
