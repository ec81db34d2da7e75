-- With this, outbox_cancel needs no scan for an id that acemq cannot have generated.  The index
-- holds only rows that were inserted directly, so it is normally empty.  src/outbox/outbox_table.c
-- must be able to refute its predicate, or outbox_add loses its fast path.
CREATE INDEX outbox_inserted_id ON acemq.outbox (message_id)
    WHERE NOT caller_id AND (properties IS NULL OR mandatory)
      AND message_id NOT LIKE '________-____-4___-____-____________';
COMMENT ON INDEX acemq.outbox_inserted_id IS 'rows that were inserted directly, with ids of their own';
