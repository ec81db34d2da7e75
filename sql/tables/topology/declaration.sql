-- Declarations of exchanges, queues and bindings, and the broker's answers to them.

CREATE TABLE acemq.declaration (
    kind       text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    definition jsonb NOT NULL,
    revision   uuid NOT NULL DEFAULT gen_random_uuid(),
    -- An unbind waits for the bindings of its transaction.  xmin cannot tell which those are,
    -- because of subtransactions.
    changed_in xid8 DEFAULT pg_catalog.pg_current_xact_id(),
    deploy     text COLLATE "C",
    CONSTRAINT declaration_pkey PRIMARY KEY (kind, name)
);
COMMENT ON TABLE acemq.declaration IS
    'exchanges, queues and bindings that the worker declares in the broker';
COMMENT ON COLUMN acemq.declaration.kind IS 'exchange, queue or binding';
COMMENT ON COLUMN acemq.declaration.name IS
    'name in the broker; for a binding, derived from its definition';
COMMENT ON COLUMN acemq.declaration.definition IS 'the declared values';
COMMENT ON COLUMN acemq.declaration.revision IS 'changes with the definition';
COMMENT ON COLUMN acemq.declaration.changed_in IS
    'the transaction that last changed the definition';
COMMENT ON COLUMN acemq.declaration.deploy IS 'the deploy that last named it; null: none';

-- Separate, so that the worker never waits for a row that a user has locked, and a dump carries no
-- result.
CREATE TABLE acemq.declaration_result (
    revision   uuid NOT NULL,
    error      text,
    held_until timestamptz,
    CONSTRAINT declaration_result_pkey PRIMARY KEY (revision)
);
COMMENT ON TABLE acemq.declaration_result IS
    'the broker''s answers to declarations since the last connect';
COMMENT ON COLUMN acemq.declaration_result.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_result.error IS 'why it was refused; null: it was applied';
COMMENT ON COLUMN acemq.declaration_result.held_until IS
    'until when the messages for a transient exchange wait, after the broker has lost it';

-- Rows of their own, so that repeating a declaration locks nothing, and becomes visible together
-- with the messages of its transaction.  See sql/common/topology/routes.sql.
CREATE TABLE acemq.declaration_repeat (
    revision uuid NOT NULL,
    id       uuid NOT NULL DEFAULT pg_catalog.gen_random_uuid(),
    since    timestamptz NOT NULL DEFAULT pg_catalog.now(),
    taken    boolean NOT NULL DEFAULT false,
    awaited  boolean NOT NULL DEFAULT false,
    CONSTRAINT declaration_repeat_pkey PRIMARY KEY (revision, id)
);
COMMENT ON TABLE acemq.declaration_repeat IS
    'declarations that were repeated, and have not been sent to the broker since';
COMMENT ON COLUMN acemq.declaration_repeat.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_repeat.id IS 'tells the repeats of one declaration apart';
COMMENT ON COLUMN acemq.declaration_repeat.since IS
    'when the transaction began; older messages do not wait for it';
COMMENT ON COLUMN acemq.declaration_repeat.taken IS 'a relay may have sent the declaration already';
COMMENT ON COLUMN acemq.declaration_repeat.awaited IS
    'a relay has found a message that waits for it';

-- Of two relays, a slow one can send a bind after the other has applied the unbind that replaced it,
-- or the reverse.  So the database notes each request until the relay reports on it: see
-- _relay_declared().
CREATE TABLE acemq.binding_request (
    revision     uuid NOT NULL,
    requested_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    name         text COLLATE "C" NOT NULL,
    bound        boolean NOT NULL,
    CONSTRAINT binding_request_pkey PRIMARY KEY (revision, requested_at)
);
COMMENT ON TABLE acemq.binding_request IS
    'binds, unbinds and declarations of new replicated queues for which an acemq-relay has no '
    'answer yet';
COMMENT ON COLUMN acemq.binding_request.revision IS 'of the declaration when the relay read it';
COMMENT ON COLUMN acemq.binding_request.requested_at IS 'when that was';
COMMENT ON COLUMN acemq.binding_request.name IS 'of the declaration';
COMMENT ON COLUMN acemq.binding_request.bound IS 'true: a bind or a queue; false: an unbind';
