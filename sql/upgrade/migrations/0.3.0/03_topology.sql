-- Declarations of exchanges, queues and bindings, and the broker's answers to them.

CREATE TABLE acemq.declaration (
    kind       text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    definition jsonb NOT NULL,
    revision   uuid NOT NULL DEFAULT gen_random_uuid(),
    CONSTRAINT declaration_pkey PRIMARY KEY (kind, name)
);
COMMENT ON TABLE acemq.declaration IS 'exchanges, queues and bindings that the worker declares in the broker';
COMMENT ON COLUMN acemq.declaration.kind IS 'exchange, queue or binding';
COMMENT ON COLUMN acemq.declaration.name IS 'name in the broker; for a binding, derived from its definition';
COMMENT ON COLUMN acemq.declaration.definition IS 'the declared values';
COMMENT ON COLUMN acemq.declaration.revision IS 'changes with the definition';

-- Separate, so that the worker never waits for a row that a user has locked, and a dump carries no result.
CREATE TABLE acemq.declaration_result (
    revision uuid NOT NULL,
    error    text,
    CONSTRAINT declaration_result_pkey PRIMARY KEY (revision)
);
COMMENT ON TABLE acemq.declaration_result IS 'the broker''s answers to declarations since the last connect';
COMMENT ON COLUMN acemq.declaration_result.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_result.error IS 'why it was refused; null: it was applied';
