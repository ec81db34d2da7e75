-- sql/common/consumer/held.sql explains these columns.

ALTER TABLE acemq.dead_letter
    ADD COLUMN lane bigint,
    ADD COLUMN lane_rule integer NOT NULL DEFAULT 0,
    ADD COLUMN ordering_key text COLLATE "C",
    ADD COLUMN due_at timestamptz,
    ADD COLUMN received_at timestamptz,
    ADD COLUMN expires_at timestamptz,
    ADD COLUMN exchange bytea,
    ADD COLUMN routing_key bytea;

CREATE INDEX dead_letter_lane ON acemq.dead_letter (consumer_id, lane, id) WHERE lane IS NOT NULL;
CREATE INDEX dead_letter_lane_rule ON acemq.dead_letter (consumer_id, lane_rule)
    WHERE lane IS NOT NULL AND lane_rule IS NOT NULL;

COMMENT ON TABLE acemq.dead_letter IS
    'the rows of the views acemq.dead_letters and acemq.held_messages, with what a retry needs';
COMMENT ON COLUMN acemq.dead_letter.lane IS
    'the hash of the ordering key, if the row keeps its place; -1: that key is not known yet';
COMMENT ON COLUMN acemq.dead_letter.lane_rule IS
    'identifies how the lane was computed; a consumer with another rule computes it anew';
COMMENT ON COLUMN acemq.dead_letter.ordering_key IS 'the ordered_by value, for a person to read';
COMMENT ON COLUMN acemq.dead_letter.due_at IS
    'when a held message may be tried again; null: as soon as it has its turn';
COMMENT ON COLUMN acemq.dead_letter.received_at IS 'when the broker delivered a row with a lane';
COMMENT ON COLUMN acemq.dead_letter.expires_at IS
    'when a held message expires by its property expiration; null: never';
COMMENT ON COLUMN acemq.dead_letter.exchange IS
    'of the delivery of a held message; null: it is handled as if it had come through the outbox';
COMMENT ON COLUMN acemq.dead_letter.routing_key IS 'of that delivery; null: the name of the queue';
COMMENT ON COLUMN acemq.consumer.on_error IS
    'what follows the last attempt: hold, stop, dead_letter or, for a stream, skip; null: dead_letter';
