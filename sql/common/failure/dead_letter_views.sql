-- The two views of acemq.dead_letter.  The messages that only wait have a view of their own, so that a
-- statement which discards all dead letters cannot delete a message that has never failed.

-- A view calls functions with the reader's privileges, and a reader may have none of ours.  So this
-- uses only PostgreSQL's own, and none of them fails, whatever the bytes are.
CREATE OR REPLACE VIEW acemq._visible_dead_letter AS
SELECT d.id, d.consumer, d.queue, d.kind, d.message_id, d.correlation_id, d.type, d.payload,
       CASE WHEN d.first_body IS NULL THEN published.body ELSE d.body END AS body,
       d.headers, d.attempts, d.error, d.error_code, d.error_context, d.failed_at,
       d.consumer_id, d.lane, d.ordering_key, d.received_at, d.due_at, d.payload_version AS version,
       CASE WHEN octet_length(d.properties) <= 2 THEN NULL
            WHEN get_byte(d.properties, 0) & 128 <> 0
            THEN encode(substr(d.properties, 4, get_byte(d.properties, 2)), 'escape')
       END AS content_type,
       d.first_routing_key AS routing_key,
       d.first_payload, CASE WHEN d.first_body IS NOT NULL THEN published.body END AS first_body,
       d.cause, d.awaits, d.error_group, coalesce(d.token::text, 'none') AS token
FROM acemq.dead_letter d,
     LATERAL (SELECT coalesce(d.first_body, d.body)) AS received (body),
     LATERAL (SELECT CASE WHEN d.claim IS NOT NULL THEN coalesce(d.claimed_body, received.body)
                          WHEN substr(received.body, 1, 3) = decode('ac0100', 'hex')
                          THEN substr(received.body, 4)
                          ELSE received.body END) AS published (body)
WHERE (SELECT pg_catalog.has_function_privilege('acemq.relay_pause()'::regprocedure, 'EXECUTE')
              OR pg_catalog.has_table_privilege('acemq.dead_letter'::regclass, 'SELECT'))
   OR d.consumer_id IN (SELECT c.id FROM acemq.consumer c WHERE c.run_as IN (SELECT rolname FROM acemq._own_role))
   OR d.consumer_id NOT IN (SELECT c.id FROM acemq.consumer c) AND d.run_as IN (SELECT rolname::text FROM acemq._own_role);
COMMENT ON VIEW acemq._visible_dead_letter IS
    'internal: the rows of acemq.dead_letter that the current role may see, as a person reads them';

-- After a flood the index of the groups may look empty, and PostgreSQL would read it whole to find one
-- id.  So this must not say that the group is not null, which would imply that index's predicate.
CREATE OR REPLACE VIEW acemq.dead_letters WITH (security_barrier) AS
SELECT d.id, d.consumer, d.queue, d.kind, d.message_id, d.correlation_id, d.type, d.payload, d.body,
       d.headers, d.attempts, d.error, d.error_code, d.error_context, d.failed_at,
       CASE WHEN d.lane IS NOT NULL THEN d.ordering_key END AS ordering_key,
       CASE WHEN d.lane IS NOT NULL THEN (
           SELECT pg_catalog.count(*) FROM acemq.dead_letter behind
           WHERE behind.consumer_id = d.consumer_id AND behind.lane = d.lane AND behind.id > d.id)
       END AS held,
       d.version, d.content_type, d.routing_key, d.first_payload, d.first_body,
       d.cause, false AS awaits_release, d.error_group, d.token
FROM acemq._visible_dead_letter d
WHERE d.kind IN ('dead_lettered', 'parked') AND d.awaits IS NULL;

COMMENT ON VIEW acemq.dead_letters IS
    'the messages that have failed permanently in a consumer, except those that went to queues. Messages '
    'that only wait are in acemq.held_messages. An operator sees all, another role those of its consumers';
COMMENT ON COLUMN acemq.dead_letters.id IS 'the argument of dead_letter_retry() and dead_letter_discard()';
COMMENT ON COLUMN acemq.dead_letters.consumer IS 'the consumer that gave up on the message, which may have been dropped since';
COMMENT ON COLUMN acemq.dead_letters.queue IS 'the queue or stream that the message was read from';
COMMENT ON COLUMN acemq.dead_letters.kind IS 'dead_lettered or parked';
COMMENT ON COLUMN acemq.dead_letters.message_id IS 'the id of acemq.message';
COMMENT ON COLUMN acemq.dead_letters.correlation_id IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.type IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.payload IS 'the body as JSON; null if it could not be read as JSON when it failed';
COMMENT ON COLUMN acemq.dead_letters.body IS 'the bytes of the message, after redeeming a claim check from the table if that is within max_body_size';
COMMENT ON COLUMN acemq.dead_letters.headers IS 'the application''s headers, as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.attempts IS 'the number of the last attempt';
COMMENT ON COLUMN acemq.dead_letters.error IS 'why the consumer gave up';
COMMENT ON COLUMN acemq.dead_letters.error_code IS 'the SQLSTATE, if the last attempt raised an error';
COMMENT ON COLUMN acemq.dead_letters.error_context IS 'the functions in which that error was raised, innermost first';
COMMENT ON COLUMN acemq.dead_letters.failed_at IS 'when the consumer gave up';
COMMENT ON COLUMN acemq.dead_letters.ordering_key IS 'the ordering key whose later messages wait for it; null if it holds no key';
COMMENT ON COLUMN acemq.dead_letters.held IS 'how many messages wait behind it; null if it holds no key';
COMMENT ON COLUMN acemq.dead_letters.version IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.content_type IS 'as in acemq.message';
COMMENT ON COLUMN acemq.dead_letters.routing_key IS 'the one under which it was first published';
COMMENT ON COLUMN acemq.dead_letters.first_payload IS 'first_body as JSON; null if that is not JSON';
COMMENT ON COLUMN acemq.dead_letters.first_body IS
    'the body before any correction, which dead_letter_restore() puts back; null if none is kept';
COMMENT ON COLUMN acemq.dead_letters.cause IS
    'why its last attempt failed, as one word; null if that is not known';
COMMENT ON COLUMN acemq.dead_letters.awaits_release IS
    'always false, because the messages that wait for a release are in acemq.held_messages';
COMMENT ON COLUMN acemq.dead_letters.error_group IS
    'a short text that is equal for dead letters with the same kind of error';
COMMENT ON COLUMN acemq.dead_letters.token IS
    'the argument of dead_letter_change() and dead_letter_correct(); it changes with every failure and repair';

CREATE OR REPLACE VIEW acemq.held_messages WITH (security_barrier) AS
SELECT d.id, d.consumer, d.queue, d.ordering_key, d.message_id, d.correlation_id, d.type, d.payload,
       d.body, d.headers, d.attempts - (d.awaits IS NOT NULL)::integer AS attempts, d.error,
       d.error_code, coalesce(d.received_at, d.failed_at) AS received_at, d.due_at,
       d.version, d.content_type, d.routing_key, d.first_payload, d.first_body, d.token,
       d.awaits IS NOT NULL AS awaits_release
FROM acemq._visible_dead_letter d
WHERE d.kind = 'held' OR d.awaits IS NOT NULL;

COMMENT ON VIEW acemq.held_messages IS
    'the messages that wait in this database for a retry, a postponement, a release of their consumer or an earlier message of their key. An operator sees all, another role those of its consumers';
COMMENT ON COLUMN acemq.held_messages.id IS
    'its place among the messages of its key, and the argument of dead_letter_retry() and dead_letter_discard()';
COMMENT ON COLUMN acemq.held_messages.consumer IS 'the consumer that will handle the message';
COMMENT ON COLUMN acemq.held_messages.queue IS 'the queue that the message was read from';
COMMENT ON COLUMN acemq.held_messages.ordering_key IS 'its ordered_by value';
COMMENT ON COLUMN acemq.held_messages.message_id IS 'the id of acemq.message';
COMMENT ON COLUMN acemq.held_messages.correlation_id IS 'as in acemq.message';
COMMENT ON COLUMN acemq.held_messages.type IS 'as in acemq.message';
COMMENT ON COLUMN acemq.held_messages.payload IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.held_messages.body IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.held_messages.headers IS 'the application''s headers, as in acemq.message';
COMMENT ON COLUMN acemq.held_messages.attempts IS 'how many of its attempts have failed';
COMMENT ON COLUMN acemq.held_messages.error IS 'why it has last failed, was postponed, or waits for a release';
COMMENT ON COLUMN acemq.held_messages.error_code IS 'the SQLSTATE, if its last attempt raised an error';
COMMENT ON COLUMN acemq.held_messages.received_at IS 'when the broker delivered it';
COMMENT ON COLUMN acemq.held_messages.due_at IS 'when its retry or postponement is due; null if it waits only for an earlier message or a release';
COMMENT ON COLUMN acemq.held_messages.version IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.held_messages.content_type IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.held_messages.routing_key IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.held_messages.first_payload IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.held_messages.first_body IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.held_messages.token IS 'as in acemq.dead_letters';
COMMENT ON COLUMN acemq.held_messages.awaits_release IS
    'whether it waits for a release of its consumer that handles its event or version';
