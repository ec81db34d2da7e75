-- The built-in relay finds the rest of a lane whose earlier row is unconfirmed or has failed.
CREATE INDEX outbox_lane ON acemq.outbox (ordering_key, id)
    WHERE ordering_key IS NOT NULL AND retired_at IS NULL AND published_at IS NULL;

-- With this, outbox_cancel() needs no scan for an id that acemq cannot have generated.  The index
-- holds only rows that were inserted directly, so it is normally empty.  src/outbox/outbox_table.c
-- must be able to refute its predicate, or outbox_add() loses its fast path.
CREATE INDEX outbox_inserted_id ON acemq.outbox (message_id)
    WHERE NOT caller_id AND (properties IS NULL OR mandatory)
      AND message_id NOT LIKE '________-____-4___-____-____________';
COMMENT ON INDEX acemq.outbox_inserted_id IS
    'rows that were inserted directly, with ids of their own';

-- Has the worker count the outbox again after a direct change.
CREATE FUNCTION acemq._outbox_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER outbox_changed BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.outbox
    EXECUTE FUNCTION acemq._outbox_changed();
ALTER TABLE acemq.outbox ENABLE ALWAYS TRIGGER outbox_changed;
