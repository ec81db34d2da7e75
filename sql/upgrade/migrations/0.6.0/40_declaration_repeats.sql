-- Rows of their own, so that repeating a declaration locks nothing, and becomes visible together with the messages of its
-- transaction.  See sql/common/routes.sql.
CREATE TABLE acemq.declaration_repeat (
    revision uuid NOT NULL,
    id       uuid NOT NULL DEFAULT pg_catalog.gen_random_uuid(),
    since    timestamptz NOT NULL DEFAULT pg_catalog.now(),
    taken    boolean NOT NULL DEFAULT false,
    awaited  boolean NOT NULL DEFAULT false,
    CONSTRAINT declaration_repeat_pkey PRIMARY KEY (revision, id)
);
COMMENT ON TABLE acemq.declaration_repeat IS 'declarations that were repeated, and have not been sent to the broker since';
COMMENT ON COLUMN acemq.declaration_repeat.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_repeat.id IS 'tells the repeats of one declaration apart';
COMMENT ON COLUMN acemq.declaration_repeat.since IS 'when the transaction began; older messages do not wait for it';
COMMENT ON COLUMN acemq.declaration_repeat.taken IS 'a relay may have sent the declaration already';
COMMENT ON COLUMN acemq.declaration_repeat.awaited IS 'a relay has found a message that waits for it';
