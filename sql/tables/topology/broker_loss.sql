-- sql/common/topology/broker_loss.sql explains this table.

CREATE TABLE acemq.broker_loss (
    found_at   timestamptz NOT NULL DEFAULT pg_catalog.now(),
    only_row   boolean NOT NULL DEFAULT true CHECK (only_row),
    held_until timestamptz,
    CONSTRAINT broker_loss_pkey PRIMARY KEY (only_row)
);
COMMENT ON TABLE acemq.broker_loss IS
    'has a row from when a relay finds the broker without our objects, until relay_resume()';
COMMENT ON COLUMN acemq.broker_loss.found_at IS 'when a relay first found that';
COMMENT ON COLUMN acemq.broker_loss.only_row IS 'keeps the table to one row';
COMMENT ON COLUMN acemq.broker_loss.held_until IS
    'until when messages wait for the other services to bind again; each new loss advances it';

CREATE FUNCTION acemq._forget_broker() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER forget_broker AFTER DELETE ON acemq.identity REFERENCING OLD TABLE AS foreign_rows
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._forget_broker();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER forget_broker;
COMMENT ON TRIGGER forget_broker ON acemq.identity IS 'fires in relay_resume()';
