COMMENT ON TABLE acemq.binding_request IS
    'binds, unbinds and declarations of new replicated queues for which an acemq-relay has no answer yet';
COMMENT ON COLUMN acemq.binding_request.bound IS 'true: a bind or a queue; false: an unbind';
