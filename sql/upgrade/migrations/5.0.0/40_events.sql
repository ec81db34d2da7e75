-- The option "events" of stream readers.

ALTER TABLE acemq.consumer ADD COLUMN events text[] COLLATE "C";

COMMENT ON COLUMN acemq.consumer.events IS
    'the types and routing keys of the messages that a stream reader handles; null: all';
