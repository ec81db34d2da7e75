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

SELECT pg_catalog.pg_extension_config_dump('acemq.consumer', '');
