-- Billing learns a second event. Its handler gets a new name, so that a rollback finds the old one.

CREATE TABLE credit_notes (order_id bigint PRIMARY KEY REFERENCES invoices);
GRANT INSERT ON credit_notes TO shop_handlers;

CREATE FUNCTION bill_or_credit(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF m.type = 'order.refunded' THEN
        INSERT INTO credit_notes VALUES ((m.payload ->> 'id')::bigint);
    ELSE
        PERFORM bill(m);
    END IF;
END $$;
