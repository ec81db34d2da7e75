-- What acemq-relay needs to call handlers.

CREATE TABLE acemq.consumer_lease (
    consumer  uuid PRIMARY KEY,
    process   text COLLATE "C" NOT NULL,
    until     timestamptz NOT NULL,
    took_over boolean NOT NULL DEFAULT false
);
COMMENT ON TABLE acemq.consumer_lease IS 'which acemq-relay process serves each ordered consumer';
COMMENT ON COLUMN acemq.consumer_lease.took_over IS 'the previous process did not release it, and may still hold messages';

CREATE SEQUENCE acemq.consumer_flush;
COMMENT ON SEQUENCE acemq.consumer_flush IS 'internal: set by a transaction that has to write WAL, which takes no lock and leaves no dead row';
