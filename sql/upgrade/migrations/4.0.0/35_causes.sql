ALTER TABLE acemq.dead_letter
    ADD COLUMN cause text COLLATE "C", ADD COLUMN awaits text COLLATE "C", ADD COLUMN http_status smallint;
COMMENT ON COLUMN acemq.dead_letter.cause IS
    'why its last attempt failed, as core/verdict/cause.h names it; null if a release before 4.0.0 stored it';
COMMENT ON COLUMN acemq.dead_letter.awaits IS
    'a JSON object that says what its consumer must learn to read; null if it does not go on by itself';
COMMENT ON COLUMN acemq.dead_letter.http_status IS 'what an endpoint answered to the last attempt';

-- Many rows await the same, and an index stores an equal text only once.
CREATE INDEX dead_letter_awaits ON acemq.dead_letter (consumer_id, awaits) WHERE awaits IS NOT NULL;

ALTER TABLE acemq.consumer ADD COLUMN deferred jsonb;
COMMENT ON COLUMN acemq.consumer.deferred IS
    'an object whose keys are the types and routing keys of consumer_defer(); null: none';

ALTER TABLE acemq.consumer_position ADD COLUMN stop jsonb;
COMMENT ON COLUMN acemq.consumer_position.stop IS
    'while there is an error, the record of the stop, as in acemq.consumer.stopped';

ALTER TYPE acemq._refusal ADD ATTRIBUTE awaits text COLLATE "C";
