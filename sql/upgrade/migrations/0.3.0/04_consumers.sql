-- The types of a handler, the consumers, and the positions of stream readers.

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
COMMENT ON COLUMN acemq.message.type IS 'x-acemq-type, else property type, else the routing key, else "message"';
COMMENT ON COLUMN acemq.message.version IS 'x-acemq-version, else 1';
COMMENT ON COLUMN acemq.message.correlation_id IS 'x-acemq-correlation, else property correlation-id, else the id';
COMMENT ON COLUMN acemq.message.causation_id IS 'x-acemq-causation: the id of the message that caused this one';
COMMENT ON COLUMN acemq.message.attempt IS 'which attempt this is, from 1';
COMMENT ON COLUMN acemq.message.first_seen IS 'x-acemq-first-seen, else property timestamp, else the time of receipt';
COMMENT ON COLUMN acemq.message.origin IS 'x-acemq-origin, else property app-id';
COMMENT ON COLUMN acemq.message.exchange IS 'the exchange that the message was first published to';
COMMENT ON COLUMN acemq.message.routing_key IS 'the routing key that the message was first published with';
COMMENT ON COLUMN acemq.message.queue IS 'the queue or stream that the message was read from';
COMMENT ON COLUMN acemq.message.redelivered IS 'the broker has delivered this message before; unrelated to attempt';
COMMENT ON COLUMN acemq.message.content_type IS 'property content-type';
COMMENT ON COLUMN acemq.message.reply_to IS 'acemq-reply-to, else property reply-to';
COMMENT ON COLUMN acemq.message.error IS 'x-acemq-error: why the message was dead-lettered or parked';
COMMENT ON COLUMN acemq.message.stream_offset IS 'the position in a stream; null for a queue';
COMMENT ON COLUMN acemq.message.headers IS 'the application''s headers: all that do not begin with x-acemq-, and x-acemq-claim';
COMMENT ON COLUMN acemq.message.properties IS 'the AMQP basic properties that are set, and the route of a pipeline';
COMMENT ON COLUMN acemq.message.body IS 'the bytes of the message, after redeeming a claim check';
COMMENT ON COLUMN acemq.message.payload IS 'the body as JSON, decompressed and converted from its charset; null unless the content is JSON';

CREATE TYPE acemq.ack AS (kind text, reason text);

COMMENT ON TYPE acemq.ack IS 'a handler''s decision; made by accept(), retry(), reject() and park()';
COMMENT ON COLUMN acemq.ack.kind IS 'accept, retry, reject or park';
COMMENT ON COLUMN acemq.ack.reason IS 'why the message was not accepted';

-- Consumers: which function handles which queue.  Functions and roles are stored by name, so that the rows
-- survive pg_dump and pg_upgrade.

CREATE TABLE acemq.consumer (
    name              text COLLATE "C" NOT NULL,
    id                uuid NOT NULL,
    queue             text COLLATE "C" NOT NULL,
    handler           text COLLATE "C" NOT NULL,
    takes_message     boolean NOT NULL,
    run_as            name NOT NULL,
    paused            boolean NOT NULL,
    concurrency       integer NOT NULL,
    prefetch          integer NOT NULL,
    max_attempts      integer NOT NULL,
    retry_delay       interval NOT NULL,
    retry_backoff     float8 NOT NULL,
    retry_delay_max   interval NOT NULL,
    give_up_after     interval,
    timeout           interval NOT NULL,
    idempotency_key   text NOT NULL,
    idempotency_scope text NOT NULL,
    ordered_by        text,
    log               boolean NOT NULL,
    mode              text NOT NULL,
    pipeline          text,
    slip_form         text,
    stream_offset     text,
    on_error          text,
    takes_body        boolean NOT NULL DEFAULT false,
    CONSTRAINT consumer_pkey PRIMARY KEY (name)
);

COMMENT ON TABLE acemq.consumer IS 'the definitions of the consumers; the view acemq.consumers adds their state';
COMMENT ON COLUMN acemq.consumer.name IS 'the name of the consumer';
COMMENT ON COLUMN acemq.consumer.id IS 'tells the consumer from an earlier one of the same name';
COMMENT ON COLUMN acemq.consumer.queue IS 'the queue or stream to read';
COMMENT ON COLUMN acemq.consumer.handler IS 'the schema-qualified name of the function';
COMMENT ON COLUMN acemq.consumer.takes_message IS 'whether the handler takes acemq.message';
COMMENT ON COLUMN acemq.consumer.takes_body IS 'whether the handler takes bytea; with neither, it takes jsonb';
COMMENT ON COLUMN acemq.consumer.run_as IS 'the role that the handler process connects as';
COMMENT ON COLUMN acemq.consumer.paused IS 'set by consumer_pause(), cleared by consumer_resume()';
COMMENT ON COLUMN acemq.consumer.concurrency IS 'how many handlers may run at once';
COMMENT ON COLUMN acemq.consumer.prefetch IS 'unacknowledged deliveries per subscription';
COMMENT ON COLUMN acemq.consumer.max_attempts IS 'attempts per message, including the first';
COMMENT ON COLUMN acemq.consumer.retry_delay IS 'the wait before the second attempt';
COMMENT ON COLUMN acemq.consumer.retry_backoff IS 'the factor by which each further wait grows';
COMMENT ON COLUMN acemq.consumer.retry_delay_max IS 'the wait does not grow beyond this';
COMMENT ON COLUMN acemq.consumer.give_up_after IS 'a message of this age is not retried; null: no limit';
COMMENT ON COLUMN acemq.consumer.timeout IS 'a handler that runs longer is canceled';
COMMENT ON COLUMN acemq.consumer.idempotency_key IS 'the selector by which duplicates are recognized, or none';
COMMENT ON COLUMN acemq.consumer.idempotency_scope IS 'the prefix of the keys in acemq.idempotency';
COMMENT ON COLUMN acemq.consumer.ordered_by IS 'the selector whose equal values are handled in queue order; null: none';
COMMENT ON COLUMN acemq.consumer.log IS 'whether each delivery is logged';
COMMENT ON COLUMN acemq.consumer.mode IS 'handle, serve (a responder) or step (of a routing slip)';
COMMENT ON COLUMN acemq.consumer.pipeline IS 'mode step: the pipeline that the step belongs to';
COMMENT ON COLUMN acemq.consumer.slip_form IS 'mode step: route or slip converts to that form; null keeps the form';
COMMENT ON COLUMN acemq.consumer.stream_offset IS 'where a stream reader without a position starts; null for a queue';
COMMENT ON COLUMN acemq.consumer.on_error IS 'what a stream reader does after the last attempt: stop, skip or dead_letter';

-- The name sorts before "identity", so a restore has loaded the positions before the database can consume.
CREATE TABLE acemq.consumer_position (
    consumer    uuid NOT NULL,
    epoch       bigint NOT NULL DEFAULT pg_catalog.txid_current(),
    handled     bigint,
    fingerprint bigint,
    start       text NOT NULL,
    error       text,
    CONSTRAINT consumer_position_pkey PRIMARY KEY (consumer)
);

COMMENT ON TABLE acemq.consumer_position IS 'how far each stream reader has got; written in the handler''s transaction';
COMMENT ON COLUMN acemq.consumer_position.consumer IS 'the id in acemq.consumer';
COMMENT ON COLUMN acemq.consumer_position.epoch IS 'changed by a seek, so that messages read before it cannot commit';
COMMENT ON COLUMN acemq.consumer_position.handled IS 'the offset of the last message handled; null: none yet';
COMMENT ON COLUMN acemq.consumer_position.fingerprint IS
    'a hash of that message, or of the first one until it is handled, to notice a stream that was replaced';
COMMENT ON COLUMN acemq.consumer_position.start IS
    'where to begin while nothing is handled: first, last, next, an offset, or @ and seconds since 1970';
COMMENT ON COLUMN acemq.consumer_position.error IS 'the failure at which the reader has stopped; null: none';
