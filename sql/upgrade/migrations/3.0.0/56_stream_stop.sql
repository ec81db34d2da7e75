ALTER TABLE acemq.consumer_position ADD COLUMN failed_message_id text COLLATE "C";

COMMENT ON COLUMN acemq.consumer_position.failed_message_id IS
    'while there is an error, the id of the message at which the reader has stopped';
