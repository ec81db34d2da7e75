-- The texts of acemq's own errors that code branches on.
--
-- Do not reword them: stored rows, and the programs and schemas of other releases, have these
-- bytes.  core/base/error_texts.h has those that C uses, under the same names.

-- The planner replaces a call by its text, so a saved plan pays nothing for it.
CREATE OR REPLACE FUNCTION acemq._error_text(name text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE name
        -- Why a publish failed.
        WHEN 'returned' THEN 'returned by the broker'
        WHEN 'nacked' THEN 'the broker refused the message (basic.nack)'
        WHEN 'channel_closed' THEN 'channel closed by the broker'
        -- What holds up a relay.
        WHEN 'outbox_table' THEN 'table acemq.outbox'
        WHEN 'awaits_declarations' THEN 'messages wait for declarations'
        WHEN 'awaits_unbind' THEN 'messages wait for an unbind'
        WHEN 'cannot_declare' THEN 'could not apply declarations'
        WHEN 'silent_relay' THEN 'relay %s has not reported since %s, and its lease lasts until %s'
        WHEN 'old_schema' THEN 'does not fit schema version'
        -- The results of declarations.
        WHEN 'unbind_spared' THEN 'the queue has a consumer'
        WHEN 'unbind_held' THEN 'held back until'
        WHEN 'holds_messages' THEN 'messages are held until the queue is available'
        -- The cause and the reason of a dead letter.
        WHEN 'unusable' THEN 'could not be handled'
        WHEN 'expired' THEN 'it has expired'
        WHEN 'discarded' THEN 'a message with its idempotency key was discarded'
        WHEN 'not_204' THEN 'only 204 accepts a message'
        WHEN 'unknown_version' THEN 'has no JSON schema of version'
        -- Why a stream reader has lost its position.
        WHEN 'stream_discarded' THEN 'the stream has discarded unread messages'
        WHEN 'stream_replaced' THEN 'the stream does not have the message'
    END
$$;
COMMENT ON FUNCTION acemq._error_text IS 'internal: an error text that code branches on, by its name';
