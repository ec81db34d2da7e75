-- The record of who has discarded, corrected or restored a message.  It has no payload, header or
-- error.  retention.sql deletes it after repair_retention, and find_message() searches it.

CREATE OR REPLACE FUNCTION acemq._record_repair(
    role text, action text, consumer text, queue text, message_id text, correlation_id text,
    type text, ordering_key text)
    RETURNS void LANGUAGE plpgsql
AS $$
BEGIN
    INSERT INTO acemq.repair (role, action, consumer, queue, message_id, correlation_id, type,
                              ordering_key, login)
    VALUES ($1, $2, $3, $4, $5, $6, $7, $8, session_user);
END $$;
COMMENT ON FUNCTION acemq._record_repair IS 'internal: adds a row to acemq.repairs';

CREATE OR REPLACE VIEW acemq.repairs AS
SELECT r.id, r.at, r.action, r.role, r.login, r.consumer, r.queue, r.message_id, r.correlation_id,
       r.type, r.ordering_key
FROM acemq.repair r;

COMMENT ON VIEW acemq.repairs IS
    'who has discarded, corrected or restored a message, while acemq.repair_retention keeps that record';
COMMENT ON COLUMN acemq.repairs.id IS 'the number of the record';
COMMENT ON COLUMN acemq.repairs.at IS 'when it was done';
COMMENT ON COLUMN acemq.repairs.action IS 'discarded, corrected or restored';
COMMENT ON COLUMN acemq.repairs.role IS 'the role that did it';
COMMENT ON COLUMN acemq.repairs.login IS 'the session user, which differs from the role after SET ROLE';
COMMENT ON COLUMN acemq.repairs.consumer IS 'the consumer of the dead letter or held message; null for any other';
COMMENT ON COLUMN acemq.repairs.queue IS 'the queue of the message; null if it was in the outbox';
COMMENT ON COLUMN acemq.repairs.message_id IS 'the id of acemq.message';
COMMENT ON COLUMN acemq.repairs.correlation_id IS 'as in acemq.message';
COMMENT ON COLUMN acemq.repairs.type IS 'as in acemq.message';
COMMENT ON COLUMN acemq.repairs.ordering_key IS 'its ordered_by value, or else the ordering key that its sender gave it';
