-- Of two relays, a slow one can send a bind after the other has applied the unbind that replaced it, or the reverse.
-- So the database notes each request for a binding until the relay reports on it: see _relay_declared().
CREATE TABLE acemq.binding_request (
    revision     uuid NOT NULL,
    requested_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    name         text COLLATE "C" NOT NULL,
    bound        boolean NOT NULL,
    CONSTRAINT binding_request_pkey PRIMARY KEY (revision, requested_at)
);
COMMENT ON TABLE acemq.binding_request IS 'binds and unbinds that an acemq-relay may still send to the broker';
COMMENT ON COLUMN acemq.binding_request.revision IS 'of the declaration when the relay read it';
COMMENT ON COLUMN acemq.binding_request.requested_at IS 'when that was';
COMMENT ON COLUMN acemq.binding_request.name IS 'of the declaration';
COMMENT ON COLUMN acemq.binding_request.bound IS 'true: a bind; false: an unbind';
