-- Consumers: which function handles which queue.  Functions and roles are stored by name, so that
-- the rows survive pg_dump and pg_upgrade.
--
-- In sql/common/consumer, consumer_options.sql explains the options and consumer_stop.sql the
-- columns of a stop.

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
    batch_size        integer,
    deploy            text COLLATE "C",
    moving_from       text[] COLLATE "C",
    dead_letters      text NOT NULL DEFAULT 'queue',
    stop_after        integer NOT NULL DEFAULT 1,
    stopped           jsonb,
    skips             jsonb,
    drain_failures    integer,
    shared_calls      integer,
    given_options     text[] COLLATE "C",
    deferred          jsonb,
    events            text[] COLLATE "C",
    CONSTRAINT consumer_pkey PRIMARY KEY (name)
);
COMMENT ON TABLE acemq.consumer IS
    'the definitions of the consumers; the view acemq.consumers adds their state';
COMMENT ON COLUMN acemq.consumer.name IS 'the name of the consumer';
COMMENT ON COLUMN acemq.consumer.id IS 'tells the consumer from an earlier one of the same name';
COMMENT ON COLUMN acemq.consumer.queue IS 'the queue or stream to read';
COMMENT ON COLUMN acemq.consumer.handler IS 'the schema-qualified name of the function';
COMMENT ON COLUMN acemq.consumer.takes_message IS
    'whether the handler takes acemq.message, or an array of it';
COMMENT ON COLUMN acemq.consumer.run_as IS 'the role that the handler process connects as';
COMMENT ON COLUMN acemq.consumer.paused IS 'set by consumer_pause(), cleared by consumer_resume()';
COMMENT ON COLUMN acemq.consumer.concurrency IS 'how many handlers may run at once';
COMMENT ON COLUMN acemq.consumer.prefetch IS 'unacknowledged deliveries per subscription';
COMMENT ON COLUMN acemq.consumer.max_attempts IS 'attempts per message, including the first';
COMMENT ON COLUMN acemq.consumer.retry_delay IS 'the wait before the second attempt';
COMMENT ON COLUMN acemq.consumer.retry_backoff IS 'the factor by which each further wait grows';
COMMENT ON COLUMN acemq.consumer.retry_delay_max IS 'the wait does not grow beyond this';
COMMENT ON COLUMN acemq.consumer.give_up_after IS
    'a message of this age is not retried; null: no limit';
COMMENT ON COLUMN acemq.consumer.timeout IS 'a handler that runs longer is canceled';
COMMENT ON COLUMN acemq.consumer.idempotency_key IS
    'the selector by which duplicates are recognized, or none';
COMMENT ON COLUMN acemq.consumer.idempotency_scope IS 'the prefix of the keys in acemq.idempotency';
COMMENT ON COLUMN acemq.consumer.ordered_by IS
    'the selector whose equal values are handled in queue order; null: none';
COMMENT ON COLUMN acemq.consumer.log IS 'whether each delivery is logged';
COMMENT ON COLUMN acemq.consumer.mode IS 'handle, serve (a responder) or step (of a routing slip)';
COMMENT ON COLUMN acemq.consumer.pipeline IS 'mode step: the pipeline that the step belongs to';
COMMENT ON COLUMN acemq.consumer.slip_form IS
    'mode step: route or slip converts to that form; null keeps the form';
COMMENT ON COLUMN acemq.consumer.stream_offset IS
    'where a stream reader without a position starts; null for a queue';
COMMENT ON COLUMN acemq.consumer.on_error IS
    'what follows the last attempt: hold, stop, dead_letter or, for a stream, skip; null: dead_letter';
COMMENT ON COLUMN acemq.consumer.takes_body IS
    'whether the handler takes bytea; with neither, it takes jsonb';
COMMENT ON COLUMN acemq.consumer.batch_size IS
    'the most messages in one call; null unless the handler takes an array';
COMMENT ON COLUMN acemq.consumer.deploy IS 'the deploy that last named it; null: none';
COMMENT ON COLUMN acemq.consumer.moving_from IS
    'the earlier queues that it finishes, in this order, before it reads its queue; null unless it '
    'is moving';
COMMENT ON COLUMN acemq.consumer.dead_letters IS
    'where dead-lettered and parked messages go: queue (QUEUE.dlq and QUEUE.parked) or table '
    '(acemq.dead_letters)';
COMMENT ON COLUMN acemq.consumer.stop_after IS
    'with on_error stop: how many messages in a row must fail their last attempt';
COMMENT ON COLUMN acemq.consumer.stopped IS
    'the message at which the consumer of a queue has stopped, and its failure; null: none';
COMMENT ON COLUMN acemq.consumer.skips IS
    'the messages that consumer_skip() was called for and that have not come again yet';
COMMENT ON COLUMN acemq.consumer.drain_failures IS
    'the messages in a row that test_drain() has counted toward stop_after; null: none';
COMMENT ON COLUMN acemq.consumer.shared_calls IS
    'the option batch_size of a handler of single messages: the most calls in one transaction';
COMMENT ON COLUMN acemq.consumer.given_options IS
    'the names of the options that the user gave, except run_as; null if they were not recorded';
COMMENT ON COLUMN acemq.consumer.deferred IS
    'an object whose keys are the types and routing keys of consumer_defer(); null: none';
COMMENT ON COLUMN acemq.consumer.events IS
    'the types and routing keys of the messages that a stream reader handles; null: all';

CREATE FUNCTION acemq._consumer_moved_back() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE TRIGGER moved_back AFTER UPDATE OR DELETE ON acemq.consumer
   
    FOR EACH ROW WHEN (OLD.queue = ANY (OLD.moving_from)) EXECUTE FUNCTION acemq._consumer_moved_back();
COMMENT ON TRIGGER moved_back ON acemq.consumer IS
    'gives a queue its bindings back once its consumer has finished it';

-- sql/common/failure/consumer_role.sql explains this table.
CREATE TABLE acemq.consumer_role (
    consumer          uuid PRIMARY KEY,
    run_as            name NOT NULL,
    role              oid NOT NULL,
    system_identifier bigint NOT NULL
);
COMMENT ON TABLE acemq.consumer_role IS
    'internal: identifies the role of a consumer after a rename';
COMMENT ON COLUMN acemq.consumer_role.consumer IS 'its id';
COMMENT ON COLUMN acemq.consumer_role.run_as IS 'the name of its role when it was last defined';
COMMENT ON COLUMN acemq.consumer_role.role IS 'the role that had this name';
COMMENT ON COLUMN acemq.consumer_role.system_identifier IS
    'of the server on which the OID is valid';

-- An ordered consumer keeps its order when its prefetch is lowered: see core/receiver/prefetch.c.
CREATE TABLE acemq.queue_prefetch (
    queue    text COLLATE "C" NOT NULL,
    prefetch integer NOT NULL,
    CONSTRAINT queue_prefetch_pkey PRIMARY KEY (queue)
);
COMMENT ON TABLE acemq.queue_prefetch IS 'the latest ordered subscription to each queue';
COMMENT ON COLUMN acemq.queue_prefetch.queue IS 'the name of the queue';
COMMENT ON COLUMN acemq.queue_prefetch.prefetch IS 'the most messages that it can have requeued';
