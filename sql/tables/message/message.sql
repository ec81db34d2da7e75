-- The argument and the result of a handler.

-- src/message/content.c fills in these attributes by position.
CREATE TYPE acemq.message AS (
    id             text,
    type           text,
    version        integer,
    correlation_id text,
    causation_id   text,
    attempt        integer,
    first_seen     timestamptz,
    origin         text,
    exchange       text,
    routing_key    text,
    queue          text,
    redelivered    boolean,
    content_type   text,
    reply_to       text,
    error          text,
    stream_offset  bigint,
    headers        jsonb,
    properties     jsonb,
    body           bytea,
    payload        jsonb
);
COMMENT ON TYPE acemq.message IS 'a message received from the broker';
COMMENT ON COLUMN acemq.message.id IS 'property message-id, else x-acemq-id, else null';
COMMENT ON COLUMN acemq.message.type IS
    'x-acemq-type, else property type, else the routing key, else "message"';
COMMENT ON COLUMN acemq.message.version IS 'x-acemq-version, else 1';
COMMENT ON COLUMN acemq.message.correlation_id IS
    'x-acemq-correlation, else property correlation-id, else the id';
COMMENT ON COLUMN acemq.message.causation_id IS
    'x-acemq-causation: the id of the message that caused this one';
COMMENT ON COLUMN acemq.message.attempt IS 'which attempt this is, from 1';
COMMENT ON COLUMN acemq.message.first_seen IS
    'x-acemq-first-seen, else property timestamp, else the time of receipt';
COMMENT ON COLUMN acemq.message.origin IS 'x-acemq-origin, else property app-id';
COMMENT ON COLUMN acemq.message.exchange IS 'the exchange that the message was first published to';
COMMENT ON COLUMN acemq.message.routing_key IS
    'the routing key that the message was first published with';
COMMENT ON COLUMN acemq.message.queue IS 'the queue or stream that the message was read from';
COMMENT ON COLUMN acemq.message.redelivered IS
    'the broker has delivered this message before; unrelated to attempt';
COMMENT ON COLUMN acemq.message.content_type IS 'property content-type';
COMMENT ON COLUMN acemq.message.reply_to IS 'acemq-reply-to, else property reply-to';
COMMENT ON COLUMN acemq.message.error IS
    'x-acemq-error: why the message was dead-lettered or parked';
COMMENT ON COLUMN acemq.message.stream_offset IS 'the position in a stream; null for a queue';
COMMENT ON COLUMN acemq.message.headers IS
    'the application''s headers: all that do not begin with x-acemq-, and x-acemq-claim';
COMMENT ON COLUMN acemq.message.properties IS
    'the AMQP basic properties that are set, and the route of a pipeline';
COMMENT ON COLUMN acemq.message.body IS 'the bytes of the message, after redeeming a claim check';
COMMENT ON COLUMN acemq.message.payload IS
    'the body as JSON, decompressed and converted from its charset; null unless the content is JSON';

CREATE TYPE acemq.ack AS (kind text, reason text);
COMMENT ON TYPE acemq.ack IS
    'a handler''s decision; made by accept(), retry(), reject() and park()';
COMMENT ON COLUMN acemq.ack.kind IS 'accept, retry, reject or park';
COMMENT ON COLUMN acemq.ack.reason IS 'why the message was not accepted';
