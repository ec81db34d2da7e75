-- complain if this script is sourced in psql instead of by ALTER EXTENSION
\echo Use "ALTER EXTENSION acemq UPDATE" to load this file. \quit

-- The end of this script must tell its own objects from these, whose privileges are the user's.
CREATE TABLE acemq._before_update AS
SELECT tableoid || '/' || oid AS object FROM pg_namespace WHERE nspname = 'acemq'
UNION ALL SELECT tableoid || '/' || oid FROM pg_class WHERE relnamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace
UNION ALL SELECT tableoid || '/' || oid FROM pg_type WHERE typnamespace = 'acemq'::regnamespace;

COMMENT ON SCHEMA acemq IS 'acemq: transactional messaging with RabbitMQ';
ALTER TABLE acemq.outbox ADD COLUMN properties bytea, ADD COLUMN mandatory boolean;
COMMENT ON COLUMN acemq.outbox.properties IS 'encoded AMQP properties of a retry, dead letter, reply or next hop, sent unchanged; such a row is never retired';
COMMENT ON COLUMN acemq.outbox.mandatory IS 'false: the message counts as published even if no queue takes it; null means true';
COMMENT ON COLUMN acemq.outbox.correlation_id IS 'x-acemq-correlation and property correlation-id; null: the message id, in the header only';
COMMENT ON FUNCTION acemq.grant_access(name, text) IS
    'grants a role a privilege set (producer, consumer, topology, requester, stores, operator, tester, tables, backup, admin); revoke_access() has to come before DROP ROLE';
-- Topology: declarations are rows, which the worker applies after the commit and after each connect.

CREATE TABLE acemq.declaration (
    kind       text COLLATE "C" NOT NULL,
    name       text COLLATE "C" NOT NULL,
    definition jsonb NOT NULL,
    revision   uuid NOT NULL DEFAULT gen_random_uuid(),
    CONSTRAINT declaration_pkey PRIMARY KEY (kind, name)
);
COMMENT ON TABLE acemq.declaration IS 'exchanges, queues and bindings that the worker declares in the broker';
COMMENT ON COLUMN acemq.declaration.kind IS 'exchange, queue or binding';
COMMENT ON COLUMN acemq.declaration.name IS 'name in the broker; for a binding, derived from its definition';
COMMENT ON COLUMN acemq.declaration.definition IS 'the declared values';
COMMENT ON COLUMN acemq.declaration.revision IS 'changes with the definition';
SELECT pg_catalog.pg_extension_config_dump('acemq.declaration', '');

-- Separate, so that the worker never waits for a row that a user has locked, and a dump carries no result.
CREATE TABLE acemq.declaration_result (
    revision uuid NOT NULL,
    error    text,
    CONSTRAINT declaration_result_pkey PRIMARY KEY (revision)
);
COMMENT ON TABLE acemq.declaration_result IS 'the broker''s answers to declarations since the last connect';
COMMENT ON COLUMN acemq.declaration_result.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_result.error IS 'why it was refused; null: it was applied';

CREATE VIEW acemq.topology AS
SELECT d.kind, d.name, d.definition,
       CASE WHEN r.revision IS NULL THEN 'pending' WHEN r.error IS NULL THEN 'applied' ELSE 'refused' END AS state,
       r.error
FROM acemq.declaration d LEFT JOIN acemq.declaration_result r ON r.revision = d.revision;
COMMENT ON VIEW acemq.topology IS 'declared exchanges, queues and bindings, and whether the broker has them';
COMMENT ON COLUMN acemq.topology.kind IS 'exchange, queue (streams too) or binding';
COMMENT ON COLUMN acemq.topology.name IS 'as undeclare() takes it';
COMMENT ON COLUMN acemq.topology.definition IS 'the declared values';
COMMENT ON COLUMN acemq.topology.state IS 'pending, applied or refused';
COMMENT ON COLUMN acemq.topology.error IS 'the broker''s reason for refusing it';

CREATE FUNCTION acemq._declaration_changed() RETURNS trigger
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_declaration_changed';
COMMENT ON FUNCTION acemq._declaration_changed IS 'internal: tells the worker that this transaction changes declarations';

CREATE TRIGGER declaration_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.declaration
FOR EACH ROW EXECUTE FUNCTION acemq._declaration_changed();
ALTER TABLE acemq.declaration ENABLE ALWAYS TRIGGER declaration_changed;
COMMENT ON TRIGGER declaration_changed ON acemq.declaration IS 'keeps the relay behind the declarations';

CREATE FUNCTION acemq._check_arguments(arguments jsonb) RETURNS void
LANGUAGE c STABLE STRICT AS 'MODULE_PATHNAME', 'acemq_check_arguments';
COMMENT ON FUNCTION acemq._check_arguments IS 'internal: raises an error unless the value can be sent as AMQP arguments';

CREATE FUNCTION acemq._check_broker_name(argument text, value text, may_be_empty boolean = false, max_bytes integer = 255)
RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument),
            HINT = 'Pass a name.';
    ELSIF value = '' AND NOT may_be_empty THEN
        RAISE invalid_parameter_value USING MESSAGE = format('argument "%s" must not be empty', argument),
            HINT = 'Pass a name.';
    ELSIF octet_length(convert_to(value, 'UTF8')) > max_bytes THEN
        RAISE string_data_right_truncation USING MESSAGE = format('argument "%s" is too long', argument),
            HINT = format('Use at most %s bytes of UTF-8.', max_bytes);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_broker_name IS 'internal: raises an error unless the value can be a name in the broker';

CREATE FUNCTION acemq._check_choice(argument text, value text, VARIADIC choices text[])
RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF value IS NULL OR value <> ALL (choices) THEN
        RAISE invalid_parameter_value
            USING MESSAGE = format('unrecognized value for argument "%s": "%s"', argument, value),
                  HINT = format('Valid values: "%s".', array_to_string(choices, '", "'));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_choice IS 'internal: raises an error unless the value is one of the choices';

CREATE FUNCTION acemq._declare(kind text, name text, definition jsonb) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM acemq._check_arguments(definition -> 'arguments');
    -- Repeating a declaration takes no row lock.  Compared as text, because 1 and 1.0 differ in AMQP.
    PERFORM FROM acemq.declaration d
    WHERE d.kind = _declare.kind AND d.name = _declare.name AND d.definition::text = _declare.definition::text;
    IF NOT FOUND THEN
        INSERT INTO acemq.declaration (kind, name, definition) VALUES (kind, name, definition)
        ON CONFLICT ON CONSTRAINT declaration_pkey
        DO UPDATE SET definition = excluded.definition, revision = excluded.revision;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._declare IS 'internal: adds or replaces a declaration';

CREATE FUNCTION acemq.declare_exchange(name text, type text = 'topic', arguments jsonb = NULL, unroutable text = 'retry')
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    type := lower(coalesce(type, 'topic') COLLATE "C");
    unroutable := lower(coalesce(unroutable, 'retry') COLLATE "C");
    PERFORM acemq._check_broker_name('name', name), acemq._check_choice('unroutable', unroutable, 'retry', 'drop');
    -- Only the broker knows which types its plugins add.
    IF type LIKE 'x-%' THEN
        PERFORM acemq._check_broker_name('type', type);
    ELSE
        PERFORM acemq._check_choice('type', type, 'topic', 'direct', 'fanout', 'headers', 'x-...');
    END IF;
    PERFORM acemq._declare('exchange', name,
        jsonb_build_object('type', type, 'unroutable', unroutable, 'arguments', coalesce(arguments, '{}')));
END $$;
COMMENT ON FUNCTION acemq.declare_exchange IS 'declare a durable exchange when this transaction commits';

CREATE FUNCTION acemq.declare_queue(name text, type text = 'quorum', dead_letter boolean = true, arguments jsonb = NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    type := lower(coalesce(type, 'quorum') COLLATE "C");
    dead_letter := coalesce(dead_letter, true);
    PERFORM acemq._check_broker_name('name', name, max_bytes => CASE WHEN dead_letter THEN 251 ELSE 255 END),
            acemq._check_choice('type', type, 'quorum', 'classic'), acemq._check_arguments(arguments);
    IF arguments ->> 'x-queue-type' <> type THEN
        RAISE invalid_parameter_value USING MESSAGE = '"x-queue-type" in argument "arguments" conflicts with argument "type"',
            HINT = 'Choose the type with argument "type", or call acemq.declare_stream().';
    END IF;
    arguments := coalesce(arguments, '{}') || jsonb_build_object('x-queue-type', type);
    IF dead_letter THEN
        IF arguments ?| '{x-dead-letter-exchange,x-dead-letter-routing-key}' THEN
            RAISE invalid_parameter_value USING MESSAGE = 'argument "arguments" conflicts with argument "dead_letter"',
                HINT = 'Pass dead_letter => false to use your own dead-letter exchange.';
        END IF;
        arguments := arguments
            || jsonb_build_object('x-dead-letter-exchange', 'acemq.dlx', 'x-dead-letter-routing-key', name || '.dlq');
    END IF;
    PERFORM acemq._declare('queue', name,
        jsonb_build_object('type', type, 'dead_letter', dead_letter, 'arguments', arguments));
END $$;
COMMENT ON FUNCTION acemq.declare_queue IS 'declare a durable queue and its dead-letter queue when this transaction commits';

CREATE FUNCTION acemq.declare_stream(name text, max_age interval = NULL, max_bytes bigint = NULL, segment_bytes bigint = NULL)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    seconds bigint;
BEGIN
    PERFORM acemq._check_broker_name('name', name);
    IF max_age NOT BETWEEN '1 second' AND '100 years' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "max_age" is out of range',
            HINT = 'Pass 1 second to 100 years, or NULL for no limit.';
    ELSIF max_bytes <= 0 OR segment_bytes <= 0 THEN
        RAISE invalid_parameter_value USING HINT = 'Pass NULL for the broker''s default.', MESSAGE =
            format('argument "%s" must be positive', CASE WHEN max_bytes <= 0 THEN 'max_bytes' ELSE 'segment_bytes' END);
    END IF;
    seconds := ceil(extract(epoch FROM max_age));
    PERFORM acemq._declare('queue', name, jsonb_build_object('type', 'stream', 'arguments', jsonb_strip_nulls(
        jsonb_build_object(
            'x-queue-type', 'stream', 'x-max-length-bytes', max_bytes, 'x-stream-max-segment-size-bytes', segment_bytes,
            -- The broker compares the text, so it has to be the one that the AceMQ libraries write.
            'x-max-age', CASE WHEN seconds % 86400 = 0 THEN seconds / 86400 || 'D'
                              WHEN seconds % 3600 = 0 THEN seconds / 3600 || 'h'
                              WHEN seconds % 60 = 0 THEN seconds / 60 || 'm'
                              ELSE seconds || 's' END))));
END $$;
COMMENT ON FUNCTION acemq.declare_stream IS 'declare a stream when this transaction commits';

CREATE FUNCTION acemq._declare_binding(queue text, exchange text, routing_key text, arguments jsonb, bound boolean)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    -- A stored key, so it must not depend on the server's keywords as quote_ident() does.
    name text := format('%s -> %s (%s)', replace(exchange, ' ', '  '), replace(queue, ' ', '  '), routing_key);
BEGIN
    routing_key := coalesce(routing_key, '');
    arguments := coalesce(arguments, '{}');
    PERFORM acemq._check_broker_name('queue', queue), acemq._check_broker_name('exchange', exchange),
            acemq._check_broker_name('routing_key', routing_key, may_be_empty => true);
    IF arguments <> '{}' THEN
        name := name || ' ' || left(encode(sha256(convert_to(arguments::text, 'UTF8')), 'hex'), 16);
    END IF;
    PERFORM acemq._declare('binding', name, jsonb_build_object(
        'queue', queue, 'exchange', exchange, 'routing_key', routing_key, 'arguments', arguments, 'bound', bound));
END $$;
COMMENT ON FUNCTION acemq._declare_binding IS 'internal: records that a binding is to be added or removed';

CREATE FUNCTION acemq.bind(queue text, exchange text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, true)';
COMMENT ON FUNCTION acemq.bind IS 'bind a queue to an exchange when this transaction commits';

CREATE FUNCTION acemq.unbind(queue text, exchange text, routing_key text = '', arguments jsonb = NULL)
RETURNS void LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS 'SELECT acemq._declare_binding(queue, exchange, routing_key, arguments, false)';
COMMENT ON FUNCTION acemq.unbind IS 'remove a binding, in the broker too, when this transaction commits';

CREATE FUNCTION acemq.undeclare(kind text, name text)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    kind := lower(kind COLLATE "C");
    PERFORM acemq._check_choice('kind', kind, 'exchange', 'queue', 'stream', 'binding'),
            acemq._check_broker_name('name', name, max_bytes => 2000);
    kind := replace(kind, 'stream', 'queue');
    -- An unbind that is still pending stays, because the broker keeps the queue and the exchange.
    DELETE FROM acemq.declaration d
    WHERE d.kind = undeclare.kind AND d.name = undeclare.name
       OR d.definition @> jsonb_build_object(undeclare.kind, undeclare.name, 'bound', true);
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION acemq.undeclare IS 'forget a declaration and its bindings; nothing is deleted in the broker';

CREATE FUNCTION acemq.topology_wait(timeout interval = '10 s') RETURNS void
LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_topology_wait';
COMMENT ON FUNCTION acemq.topology_wait IS 'wait until every committed declaration is applied; refused ones are tried again';
-- What a handler takes and what it returns.

-- src/message/message_value.c fills in these attributes by position.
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
COMMENT ON COLUMN acemq.message.id IS 'x-acemq-id, else property message-id, else null';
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
COMMENT ON COLUMN acemq.message.headers IS 'the application''s headers: all that do not begin with x-acemq-';
COMMENT ON COLUMN acemq.message.properties IS 'the AMQP basic properties that are set, and the route of a pipeline';
COMMENT ON COLUMN acemq.message.body IS 'the bytes of the message, after redeeming a claim check';
COMMENT ON COLUMN acemq.message.payload IS 'the body as JSON; null unless the content is JSON';

CREATE TYPE acemq.ack AS (kind text, reason text);

COMMENT ON TYPE acemq.ack IS 'a handler''s decision; made by accept(), retry(), reject() and park()';
COMMENT ON COLUMN acemq.ack.kind IS 'accept, retry, reject or park';
COMMENT ON COLUMN acemq.ack.reason IS 'why the message was not accepted';

CREATE FUNCTION acemq.accept() RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('accept', NULL)::acemq.ack;
COMMENT ON FUNCTION acemq.accept() IS 'for a handler to return: commit the work and acknowledge the message';

CREATE FUNCTION acemq.retry(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('retry', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.retry(text) IS 'for a handler to return: roll back and follow the retry policy';

CREATE FUNCTION acemq.reject(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('reject', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.reject(text) IS 'for a handler to return: roll back and dead-letter the message now';

CREATE FUNCTION acemq.park(reason text DEFAULT NULL) RETURNS acemq.ack
    LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN ROW('park', reason)::acemq.ack;
COMMENT ON FUNCTION acemq.park(text) IS 'for a handler to return: roll back and move the message to the parked queue';

CREATE FUNCTION acemq.make_message(
    payload jsonb, id text DEFAULT gen_random_uuid()::text, type text DEFAULT NULL, version integer DEFAULT 1,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, attempt integer DEFAULT 1,
    first_seen timestamptz DEFAULT clock_timestamp(), origin text DEFAULT NULL, exchange text DEFAULT '',
    routing_key text DEFAULT '', queue text DEFAULT NULL, redelivered boolean DEFAULT false,
    content_type text DEFAULT 'application/json', reply_to text DEFAULT NULL, error text DEFAULT NULL,
    stream_offset bigint DEFAULT NULL, headers jsonb DEFAULT NULL, properties jsonb DEFAULT NULL,
    body bytea DEFAULT NULL
) RETURNS acemq.message
    LANGUAGE sql STABLE PARALLEL SAFE
    RETURN ROW(id, coalesce(type, nullif(routing_key, ''), 'message'), version, coalesce(correlation_id, id),
               causation_id, attempt, first_seen, origin, exchange, routing_key, queue, redelivered, content_type,
               reply_to, error, stream_offset, coalesce(headers, '{}'), coalesce(properties, '{}'),
               coalesce(body, convert_to(payload::text, 'UTF8'), ''), payload)::acemq.message;
COMMENT ON FUNCTION acemq.make_message IS 'builds a message, to call a handler in a test without a broker';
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
    CONSTRAINT consumer_pkey PRIMARY KEY (name)
);

COMMENT ON TABLE acemq.consumer IS 'the definitions of the consumers; the view acemq.consumers adds their state';
COMMENT ON COLUMN acemq.consumer.name IS 'the name of the consumer';
COMMENT ON COLUMN acemq.consumer.id IS 'tells the consumer from an earlier one of the same name';
COMMENT ON COLUMN acemq.consumer.queue IS 'the queue or stream to read';
COMMENT ON COLUMN acemq.consumer.handler IS 'the schema-qualified name of the function';
COMMENT ON COLUMN acemq.consumer.takes_message IS 'true: the handler takes acemq.message; false: jsonb';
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
-- What a consumer's definition has to fulfil.  The functions of 72_consumer_manage.sql call these as the owner.

CREATE FUNCTION acemq._may_become(caller name, role name) RETURNS boolean
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    -- PostgreSQL 16 separates the right to SET ROLE from membership.
    SELECT EXISTS (SELECT FROM pg_roles WHERE rolname = caller AND rolsuper)
        OR EXISTS (SELECT FROM pg_roles r WHERE r.rolname = role AND pg_has_role(caller, r.oid,
                       CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END))
$$;
COMMENT ON FUNCTION acemq._may_become IS 'internal: whether the caller may SET ROLE to the role; a superuser always may';

-- Members of pg_write_all_data may write every table, and a row of this one runs a function as any role.
CREATE FUNCTION acemq._consumer_guard() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = current_user AND rolsuper) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied to write table acemq.%s', TG_TABLE_NAME),
            HINT = 'Use the functions of the extension.';
    END IF;
    RETURN NULL;
END
$$;
COMMENT ON FUNCTION acemq._consumer_guard IS 'internal: lets only superusers write a table directly';

CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.consumer
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.consumer IS 'lets only superusers write the table directly';

CREATE FUNCTION acemq._consumer_require(valid boolean, argument text, value anyelement, hint text) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF valid THEN
        RETURN;
    ELSIF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = format('argument "%s" must not be null', argument), HINT = hint;
    END IF;
    RAISE invalid_parameter_value USING
        MESSAGE = format('invalid value for argument "%s": "%s"', argument, left(value::text, 300)), HINT = hint;
END
$$;
COMMENT ON FUNCTION acemq._consumer_require IS 'internal: raises the error for an invalid argument';

CREATE FUNCTION acemq._consumer_check_options(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    -- A blank around a name, or a JSONPath, would silently select nothing.
    selector constant text :=
        '^(id|correlation_id|routing_key|header:\S.*|payload:(?!\s|\$\.)[^.]+(\.[^.]+)*)(?<!\s)$';
    selectors constant text := 'Use id, correlation_id, routing_key, header:NAME, payload:a.b or none.';
    is_stream constant boolean := c.stream_offset IS NOT NULL;
    broken record;
BEGIN
    SELECT * INTO broken
    FROM (VALUES
        ('name', c.name, octet_length(c.name) BETWEEN 1 AND 127, 'Use a name of 1 to 127 bytes.'),
        ('queue', c.queue, octet_length(convert_to(c.queue, 'UTF8')) BETWEEN 1 AND 248,
         'Use a name of 1 to 248 bytes, which leaves room for ".parked".'),
        ('concurrency', c.concurrency::text, c.concurrency BETWEEN 1 AND 64, 'Use a number from 1 to 64.'),
        ('prefetch', c.prefetch::text, c.prefetch BETWEEN 1 AND 10000, 'Use a number from 1 to 10000.'),
        ('max_attempts', c.max_attempts::text, c.max_attempts >= 1, 'Use 1 or more; the first attempt counts.'),
        ('retry_delay', c.retry_delay::text, c.retry_delay BETWEEN '0' AND '1 year', 'Use 0 to 1 year.'),
        ('retry_backoff', c.retry_backoff::text, c.retry_backoff BETWEEN 1 AND 1000,
         'Use a factor from 1 (a fixed delay) to 1000.'),
        ('retry_delay_max', c.retry_delay_max::text, c.retry_delay_max BETWEEN c.retry_delay AND '1 year',
         'Use at least retry_delay and at most 1 year.'),
        ('give_up_after', c.give_up_after::text, coalesce(c.give_up_after, '0') BETWEEN '0' AND '100 years',
         'Use up to 100 years, or 0 for no limit.'),
        ('timeout', c.timeout::text, c.timeout BETWEEN '1 ms' AND '1 day', 'Use 1 ms to 1 day.'),
        ('idempotency_key', c.idempotency_key, c.idempotency_key = 'none' OR c.idempotency_key ~ selector
             AND octet_length(convert_to(c.idempotency_key, 'UTF8')) <= 255, selectors),
        ('idempotency_scope', c.idempotency_scope, octet_length(c.idempotency_scope) <= 127, 'Use at most 127 bytes.'),
        ('ordered_by', c.ordered_by, c.ordered_by IS NULL OR c.ordered_by ~ selector
             AND octet_length(convert_to(c.ordered_by, 'UTF8')) <= 255, selectors),
        ('mode', c.mode, c.mode IN ('handle', 'serve', 'step') OR c.mode = 'saga' AND c.handler = 'acemq._saga_handle',
         'Use handle, serve or step.'),
        ('pipeline', c.pipeline, c.pipeline IS NULL OR c.mode = 'step', 'A pipeline needs mode => ''step''.'),
        ('pipeline', c.pipeline, coalesce(octet_length(convert_to(c.pipeline, 'UTF8')) <= 255, true),
         'Use at most 255 bytes.'),
        ('slip_form', c.slip_form, c.slip_form IS NULL OR c.mode = 'step'
             AND (c.slip_form = 'slip' OR c.slip_form = 'route' AND c.pipeline IS NOT NULL),
         'With mode => ''step'', use slip, or route together with a pipeline.'),
        ('on_error', c.on_error, is_stream OR c.on_error IS NULL, 'Only a stream reader has it: give stream_offset.'),
        ('on_error', c.on_error, NOT is_stream OR c.on_error IN ('stop', 'skip', 'dead_letter'),
         'Use stop, skip or dead_letter.'),
        ('concurrency', c.concurrency::text, NOT is_stream OR c.concurrency = 1,
         'A stream reader handles one message at a time.'),
        ('ordered_by', c.ordered_by, NOT is_stream OR c.ordered_by IS NULL, 'A stream is always read in order.')
    ) AS rule (argument, value, valid, hint)
    WHERE valid IS NOT TRUE;
    PERFORM acemq._consumer_require(NOT FOUND, broken.argument, broken.value, broken.hint);
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_options IS 'internal: checks the range and combination of a consumer''s options';

-- A message that is retried in place stays unacknowledged, and the broker tolerates that for a limited time.
CREATE FUNCTION acemq._consumer_check_waits(c acemq.consumer) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    wait float8 := greatest(extract(epoch FROM c.retry_delay), 0.001);
    total float8 := 0;
BEGIN
    IF c.ordered_by IS NULL AND c.stream_offset IS NULL THEN
        RETURN;
    END IF;
    FOR attempt IN 2 .. c.max_attempts LOOP
        total := total + wait;
        IF total > 600 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'retry delays add up to more than 10 minutes',
                DETAIL = 'An ordered consumer or stream reader holds the message unacknowledged while it waits.',
                HINT = format('Lower max_attempts to %s, or shorten retry_delay or retry_delay_max.', attempt - 1);
        END IF;
        wait := greatest(least(wait * c.retry_backoff, extract(epoch FROM c.retry_delay_max)), wait);
    END LOOP;
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_waits IS 'internal: limits how long a message may be retried in place';

CREATE FUNCTION acemq._consumer_check_role(caller name, run_as name) RETURNS void
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    can_login constant boolean := (SELECT rolcanlogin FROM pg_roles WHERE rolname = run_as);
BEGIN
    IF can_login IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('role "%s" does not exist', run_as),
            HINT = 'Give the name of a role in argument "run_as".';
    ELSIF NOT acemq._may_become(caller, run_as) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied to run a consumer as role "%s"', run_as),
            HINT = 'You must be able to SET ROLE to the role in argument "run_as".';
    ELSIF NOT can_login THEN
        RAISE invalid_parameter_value USING MESSAGE = format('role "%s" cannot log in', run_as),
            DETAIL = 'A handler process connects as the consumer''s role.',
            HINT = format('Give another role in argument "run_as", or run ALTER ROLE %I LOGIN; it needs no password.',
                          run_as);
    ELSIF NOT has_database_privilege(run_as, current_database(), 'CONNECT') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not connect to this database', run_as),
            HINT = format('Run GRANT CONNECT ON DATABASE %I TO %I.', current_database(), run_as);
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_check_role IS 'internal: checks that the caller may run a consumer as the role';

CREATE FUNCTION acemq._consumer_checked(caller name, c acemq.consumer, handler regproc) RETURNS acemq.consumer
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    f record;
    results constant regtype[] := CASE c.mode WHEN 'serve' THEN '{jsonb,json,bytea}'
                                              WHEN 'step' THEN '{jsonb,json,bytea,void}' ELSE '{void,acemq.ack}' END;
BEGIN
    SELECT p.oid, prokind, pronargs, proargtypes[0] AS argument, prorettype, proretset, proname, nspname INTO f
    FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE p.oid = handler;
    PERFORM acemq._consumer_require(f.nspname !~ '^pg_temp_', 'handler', handler, 'Name a function that is not temporary.');
    c.handler := format('%I.%I', f.nspname, f.proname);
    c.takes_message := f.argument = 'acemq.message'::regtype;

    PERFORM acemq._consumer_check_options(c);
    PERFORM acemq._consumer_check_waits(c);
    PERFORM acemq._consumer_check_role(caller, c.run_as);

    IF f.prokind <> 'f' OR f.pronargs <> 1 OR NOT (c.takes_message OR f.argument = 'jsonb'::regtype)
       OR f.proretset OR f.prorettype <> ALL (results::oid[]) THEN
        RAISE invalid_function_definition USING MESSAGE = format('%s cannot be a handler', f.oid::regprocedure),
            HINT = format('In mode %s, a handler is a function that takes acemq.message or jsonb and returns %s.',
                          c.mode, array_to_string(results, ' or '));
    ELSIF NOT (has_function_privilege(c.run_as, f.oid, 'EXECUTE') AND has_schema_privilege(c.run_as, f.nspname, 'USAGE')) THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('role "%s" may not execute function %s', c.run_as, f.oid::regprocedure),
            HINT = 'Grant it EXECUTE on the function and USAGE on the function''s schema.';
    END IF;
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_checked IS 'internal: checks a consumer''s definition and returns it with its handler';
-- Creating, altering, pausing and dropping consumers.  Each public function calls the internal one of its name with
-- current_user as the first argument: see src/consumer/consumer_table.c.

CREATE FUNCTION acemq._consumer_for_update(caller name, name text, or_operator boolean = false) RETURNS acemq.consumer
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer;
BEGIN
    PERFORM acemq._consumer_require(name IS NOT NULL, 'name', name, 'Give the name of a consumer.');
    SELECT * INTO c FROM acemq.consumer t WHERE t.name = name FOR UPDATE;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('consumer "%s" does not exist', name),
            HINT = 'The view acemq.consumers lists the consumers.';
    ELSIF NOT (acemq._may_become(caller, c.run_as)
               OR or_operator AND has_function_privilege(caller, 'acemq.relay_pause'::regproc, 'EXECUTE')) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for consumer "%s"', name),
            HINT = format('You must be able to SET ROLE to "%s", the role that it runs as.', c.run_as);
    END IF;
    RETURN c;
END
$$;
COMMENT ON FUNCTION acemq._consumer_for_update IS 'internal: locks and returns a consumer that the caller may change';

CREATE FUNCTION acemq._consumer_create(
    caller name, name text, queue text, handler regproc,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer;
    existing acemq.consumer;
    is_stream constant boolean :=
        (SELECT d.definition ->> 'type' = 'stream' FROM acemq.declaration d WHERE d.kind = 'queue' AND d.name = queue);
BEGIN
    c.name := name;
    c.id := gen_random_uuid();
    c.queue := queue;
    c.run_as := coalesce(run_as, caller);
    c.paused := false;
    c.concurrency := coalesce(concurrency, 1);
    c.prefetch := coalesce(prefetch, 100);
    c.max_attempts := coalesce(max_attempts, 1);
    c.retry_delay := coalesce(retry_delay, least('1 s', greatest(coalesce(retry_delay_max, '1 s'), '0')));
    c.retry_backoff := coalesce(retry_backoff, 2);
    c.retry_delay_max := coalesce(retry_delay_max, greatest('5 min', retry_delay));
    c.give_up_after := nullif(give_up_after, '0');
    c.timeout := coalesce(timeout, '30 s');
    c.idempotency_key := coalesce(idempotency_key, CASE WHEN stream_offset IS NULL THEN 'id' ELSE 'none' END);
    c.idempotency_scope := coalesce(idempotency_scope, name);
    c.ordered_by := nullif(ordered_by, 'none');
    c.log := coalesce(log, false);
    c.mode := coalesce(lower(mode COLLATE "C"), 'handle');
    c.pipeline := nullif(pipeline, '');
    c.slip_form := nullif(lower(slip_form COLLATE "C"), '');
    IF stream_offset IS NOT NULL THEN
        c.stream_offset := acemq._stream_offset(stream_offset);
    END IF;
    c.on_error := coalesce(lower(on_error COLLATE "C"), CASE WHEN stream_offset IS NOT NULL THEN 'stop' END);
    c := acemq._consumer_checked(caller, c, handler);

    -- Read as a queue, a stream would keep no position and grow by every retry.
    PERFORM acemq._consumer_require(coalesce(is_stream = (stream_offset IS NOT NULL), true), 'stream_offset', stream_offset,
        CASE WHEN is_stream THEN 'The queue is declared as a stream: say where to start, such as ''first'' or ''next''.'
             ELSE 'The queue is not declared as a stream.' END);

    INSERT INTO acemq.consumer SELECT c.* ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        -- The same definition again changes nothing, so that a migration can be rerun.
        SELECT * INTO existing FROM acemq.consumer t WHERE t.name = name;
        c.id := existing.id;
        c.paused := existing.paused;
        IF c IS DISTINCT FROM existing THEN
            RAISE duplicate_object USING MESSAGE = format('consumer "%s" already exists with another definition', name),
                HINT = 'Change it with acemq.consumer_alter().';
        END IF;
    ELSIF (SELECT count(*) FROM acemq.consumer) > 256 THEN
        RAISE program_limit_exceeded USING MESSAGE = 'a database can have at most 256 consumers',
            HINT = 'Bind several routing keys to one queue, and let its handler tell them apart.';
    END IF;
END
$$;
COMMENT ON FUNCTION acemq._consumer_create IS 'internal: consumer_create() on behalf of the caller';

CREATE FUNCTION acemq.consumer_create(
    name text, queue text, handler regproc,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_create IS
    'has a function handle the messages of a queue, from the commit on; an option that is null gets its default';

CREATE FUNCTION acemq._consumer_alter(
    caller name, name text, handler regproc = NULL,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
#variable_conflict use_variable
DECLARE
    c acemq.consumer := acemq._consumer_for_update(caller, name);
    signature constant text := c.handler || CASE WHEN c.takes_message THEN '(acemq.message)' ELSE '(jsonb)' END;
BEGIN
    PERFORM acemq._consumer_require(stream_offset IS NULL OR stream_offset = c.stream_offset, 'stream_offset',
                                    stream_offset, 'Move a stream reader with acemq.consumer_seek().');
    c.run_as := coalesce(run_as, c.run_as);
    c.concurrency := coalesce(concurrency, c.concurrency);
    c.prefetch := coalesce(prefetch, c.prefetch);
    c.max_attempts := coalesce(max_attempts, c.max_attempts);
    c.retry_delay := coalesce(retry_delay, c.retry_delay);
    c.retry_backoff := coalesce(retry_backoff, c.retry_backoff);
    c.retry_delay_max := coalesce(retry_delay_max, greatest(c.retry_delay_max, retry_delay));
    c.give_up_after := nullif(coalesce(give_up_after, c.give_up_after), '0');
    c.timeout := coalesce(timeout, c.timeout);
    c.idempotency_key := coalesce(idempotency_key, c.idempotency_key);
    c.idempotency_scope := coalesce(idempotency_scope, c.idempotency_scope);
    c.ordered_by := nullif(coalesce(ordered_by, c.ordered_by), 'none');
    c.log := coalesce(log, c.log);
    c.mode := coalesce(lower(mode COLLATE "C"), c.mode);
    c.pipeline := nullif(coalesce(pipeline, c.pipeline), '');
    c.slip_form := nullif(coalesce(lower(slip_form COLLATE "C"), c.slip_form), '');
    c.on_error := coalesce(lower(on_error COLLATE "C"), c.on_error);
    IF handler IS NULL THEN
        handler := signature::regprocedure;
    END IF;
    c := acemq._consumer_checked(caller, c, handler);

    UPDATE acemq.consumer t
    SET handler = c.handler, takes_message = c.takes_message, run_as = c.run_as, concurrency = c.concurrency,
        prefetch = c.prefetch, max_attempts = c.max_attempts, retry_delay = c.retry_delay,
        retry_backoff = c.retry_backoff, retry_delay_max = c.retry_delay_max, give_up_after = c.give_up_after,
        timeout = c.timeout, idempotency_key = c.idempotency_key, idempotency_scope = c.idempotency_scope,
        ordered_by = c.ordered_by, log = c.log, mode = c.mode, pipeline = c.pipeline, slip_form = c.slip_form,
        on_error = c.on_error
    WHERE t.name = c.name;
END
$$;
COMMENT ON FUNCTION acemq._consumer_alter IS 'internal: consumer_alter() on behalf of the caller';

CREATE FUNCTION acemq.consumer_alter(
    name text, handler regproc = NULL,
    concurrency integer = NULL, prefetch integer = NULL, max_attempts integer = NULL, retry_delay interval = NULL,
    retry_backoff float8 = NULL, retry_delay_max interval = NULL, give_up_after interval = NULL,
    timeout interval = NULL, idempotency_key text = NULL, idempotency_scope text = NULL, ordered_by text = NULL,
    run_as name = NULL, log boolean = NULL, mode text = NULL, pipeline text = NULL, slip_form text = NULL,
    stream_offset text = NULL, on_error text = NULL
) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_alter IS 'changes the handler or options of a consumer; what is null stays as it is';

CREATE FUNCTION acemq._consumer_pause(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = true WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_pause IS 'internal: consumer_pause() on behalf of the caller';

CREATE FUNCTION acemq.consumer_pause(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_pause IS 'stops a consumer until it is resumed; its messages stay in the queue';

CREATE FUNCTION acemq._consumer_resume(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name, or_operator => true);
    UPDATE acemq.consumer SET paused = false WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_resume IS 'internal: consumer_resume() on behalf of the caller';

CREATE FUNCTION acemq.consumer_resume(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_resume IS 'resumes a paused consumer, or a stream reader that has stopped at an error';

CREATE FUNCTION acemq._consumer_drop(caller name, name text) RETURNS void
    LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
    SELECT acemq._consumer_for_update(caller, name);
    DELETE FROM acemq.consumer WHERE name = $2 COLLATE "C";
$$;
COMMENT ON FUNCTION acemq._consumer_drop IS 'internal: consumer_drop() on behalf of the caller';

CREATE FUNCTION acemq.consumer_drop(name text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_drop IS 'removes a consumer; its queues and their messages stay';
-- Stream readers: their positions, and consumer_seek().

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
COMMENT ON COLUMN acemq.consumer_position.fingerprint IS 'a hash of that message, to notice a stream that was replaced';
COMMENT ON COLUMN acemq.consumer_position.start IS
    'where to begin while nothing is handled: first, last, next, an offset, or @ and seconds since 1970';
COMMENT ON COLUMN acemq.consumer_position.error IS 'the failure at which the reader has stopped; null: none';

SELECT pg_catalog.pg_extension_config_dump('acemq.consumer_position', '');

CREATE FUNCTION acemq._stream_offset(given text) RETURNS text
    LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    result text := lower(btrim(given, E' \t\r\n'));
BEGIN
    IF result ~ '^(first|last|next|[0-9]{1,18})$' THEN
        RETURN result;
    END IF;
    BEGIN
        result := CASE WHEN given::timestamptz BETWEEN 'epoch' AND '9999-01-01'
                       THEN to_jsonb(given::timestamptz) #>> '{}' END;
    EXCEPTION WHEN data_exception THEN
        result := NULL;
    END;
    PERFORM acemq._consumer_require(result IS NOT NULL, 'stream_offset', given,
                                    'Use first, last, next, an offset such as 4211, or a timestamp from 1970 on.');
    RETURN result;
END
$$;
COMMENT ON FUNCTION acemq._stream_offset IS 'internal: checks a stream_offset and makes it independent of the session';

CREATE FUNCTION acemq._stream_start(stream_offset text) RETURNS text
    LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp
AS $$
    SELECT CASE WHEN stream_offset LIKE '%:%' THEN '@' || floor(extract(epoch FROM stream_offset::timestamptz))
                ELSE stream_offset END
$$;
COMMENT ON FUNCTION acemq._stream_start IS 'internal: a checked stream_offset as acemq.consumer_position.start';

CREATE FUNCTION acemq._stream_reader_changed() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
AS $$
BEGIN
    IF TG_OP = 'DELETE' THEN
        DELETE FROM acemq.consumer_position WHERE consumer = OLD.id;
        RETURN OLD;
    ELSIF TG_OP = 'INSERT' AND NEW.stream_offset IS NOT NULL THEN
        NEW.stream_offset := acemq._stream_offset(NEW.stream_offset);
    ELSIF TG_OP = 'UPDATE' AND NOT NEW.paused THEN
        UPDATE acemq.consumer_position SET error = NULL WHERE consumer = NEW.id AND error IS NOT NULL;
    END IF;
    RETURN NEW;
END
$$;
COMMENT ON FUNCTION acemq._stream_reader_changed IS 'internal: the trigger stream_reader of acemq.consumer';

CREATE TRIGGER stream_reader BEFORE INSERT OR UPDATE OF paused OR DELETE ON acemq.consumer
    FOR EACH ROW EXECUTE FUNCTION acemq._stream_reader_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER stream_reader;
COMMENT ON TRIGGER stream_reader ON acemq.consumer IS
    'checks stream_offset, lets a resumed reader try again, and removes the position of a dropped one';

CREATE FUNCTION acemq._consumer_seek(caller name, name text, stream_offset text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
AS $$
DECLARE
    c constant acemq.consumer := acemq._consumer_for_update(caller, name);
BEGIN
    IF c.stream_offset IS NULL THEN
        RAISE wrong_object_type USING MESSAGE = format('consumer "%s" is not a stream reader', name),
            HINT = 'Only a consumer that was created with stream_offset can seek.';
    END IF;
    INSERT INTO acemq.consumer_position AS p (consumer, start)
    VALUES (c.id, acemq._stream_start(acemq._stream_offset(stream_offset)))
    ON CONFLICT (consumer) DO UPDATE
    SET epoch = p.epoch + 1, handled = NULL, fingerprint = NULL, start = excluded.start, error = NULL;
END
$$;
COMMENT ON FUNCTION acemq._consumer_seek IS 'internal: consumer_seek() on behalf of the caller';

CREATE FUNCTION acemq.consumer_seek(name text, stream_offset text) RETURNS void
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.consumer_seek IS 'moves a stream reader to first, last, next, an offset or a timestamp';
-- Between the tables of consumers and the receiver: telling it of changes, and showing what it does.

CREATE FUNCTION acemq._consumers_changed() RETURNS trigger
    LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_consumers_changed';
COMMENT ON FUNCTION acemq._consumers_changed IS 'internal: has the receiver read the consumers again after the commit';

CREATE TRIGGER wake_receiver BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.consumer
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.consumer ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.consumer IS 'makes a change take effect at commit';

CREATE TRIGGER wake_receiver BEFORE INSERT OR DELETE OR TRUNCATE ON acemq.consumer_position
    FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumers_changed();
ALTER TABLE acemq.consumer_position ENABLE ALWAYS TRIGGER wake_receiver;
COMMENT ON TRIGGER wake_receiver ON acemq.consumer_position IS 'makes a seek take effect at commit';

CREATE FUNCTION acemq._consumer_stats() RETURNS TABLE (
    id uuid, state text, problem text, last_error text, last_error_at timestamptz, in_flight bigint, acked bigint,
    duplicates bigint, unkeyed bigint, retried bigint, rejected bigint, dead_lettered bigint, parked bigint,
    skipped bigint, answered bigint, unanswerable bigint)
    LANGUAGE c VOLATILE PARALLEL RESTRICTED ROWS 10 AS 'MODULE_PATHNAME', 'acemq_consumer_stats';
COMMENT ON FUNCTION acemq._consumer_stats IS 'internal: the state and counters of the consumers, from shared memory';

CREATE VIEW acemq.consumers AS
SELECT c.name, c.queue, c.handler, c.concurrency, c.prefetch, c.max_attempts, c.retry_delay, c.retry_backoff,
       c.retry_delay_max, c.give_up_after, c.timeout, c.idempotency_key, c.idempotency_scope, c.ordered_by, c.run_as,
       c.log, c.mode, c.pipeline, c.slip_form, c.stream_offset, c.on_error,
       coalesce(s.state, CASE WHEN c.paused THEN 'paused' ELSE 'waiting' END) AS state,
       CASE WHEN s.id IS NULL AND NOT c.paused THEN 'no worker has started it; if this lasts, see acemq.doctor()'
            ELSE s.problem END AS problem,
       coalesce(s.in_flight, 0) AS in_flight,
       coalesce(s.acked, 0) AS acked,
       coalesce(s.duplicates, 0) AS duplicates,
       coalesce(s.unkeyed, 0) AS unkeyed,
       coalesce(s.retried, 0) AS retried,
       coalesce(s.rejected, 0) AS rejected,
       coalesce(s.dead_lettered, 0) AS dead_lettered,
       coalesce(s.parked, 0) AS parked,
       coalesce(s.skipped, 0) AS skipped,
       coalesce(s.answered, 0) AS answered,
       coalesce(s.unanswerable, 0) AS unanswerable,
       p.handled AS stream_position, s.last_error, s.last_error_at
FROM acemq.consumer c
LEFT JOIN acemq._consumer_stats() s ON s.id = c.id
LEFT JOIN acemq.consumer_position p ON p.consumer = c.id;

COMMENT ON VIEW acemq.consumers IS 'the consumers: their options, their state, and counters since the server''s start';
COMMENT ON COLUMN acemq.consumers.state IS 'consuming, paused, waiting, or stopped by a problem of its own';
COMMENT ON COLUMN acemq.consumers.problem IS 'why it is waiting or stopped, or cannot acknowledge';
COMMENT ON COLUMN acemq.consumers.in_flight IS 'messages delivered and not yet acknowledged';
COMMENT ON COLUMN acemq.consumers.acked IS 'messages that the handler accepted';
COMMENT ON COLUMN acemq.consumers.duplicates IS 'messages that had taken effect already';
COMMENT ON COLUMN acemq.consumers.unkeyed IS 'messages handled without an idempotency key';
COMMENT ON COLUMN acemq.consumers.retried IS 'failed attempts that were followed by another';
COMMENT ON COLUMN acemq.consumers.rejected IS 'messages rejected into the dead-letter queue';
COMMENT ON COLUMN acemq.consumers.dead_lettered IS 'messages dead-lettered after their last attempt';
COMMENT ON COLUMN acemq.consumers.parked IS 'messages moved to the parked queue';
COMMENT ON COLUMN acemq.consumers.skipped IS 'failed messages that a stream reader skipped';
COMMENT ON COLUMN acemq.consumers.answered IS 'requests that a responder answered';
COMMENT ON COLUMN acemq.consumers.unanswerable IS 'requests without a reply address';
COMMENT ON COLUMN acemq.consumers.stream_position IS 'the offset of the last message that a stream reader handled';
COMMENT ON COLUMN acemq.consumers.last_error IS 'the latest failure';
COMMENT ON COLUMN acemq.consumers.last_error_at IS 'when it happened';

-- The options are described once, on the table.
DO $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT format('COMMENT ON COLUMN acemq.consumers.%I IS %L', attname, col_description(t.attrelid, t.attnum))
        FROM pg_catalog.pg_attribute t JOIN pg_catalog.pg_attribute v USING (attname)
        WHERE t.attrelid = 'acemq.consumer'::regclass AND v.attrelid = 'acemq.consumers'::regclass
    LOOP
        EXECUTE command;
    END LOOP;
END
$$;
-- Functions that wait for the broker, on a connection of the calling backend.
-- A rollback does not undo them.  See docs/request-reply.md and docs/dead-letters.md.

CREATE FUNCTION acemq.request(
    exchange text, routing_key text, payload jsonb,
    timeout interval DEFAULT '30 s', type text DEFAULT NULL, headers jsonb DEFAULT NULL)
RETURNS jsonb
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_request';
COMMENT ON FUNCTION acemq.request IS
    'sends a JSON request at once and waits for its reply; a rollback does not recall it';

CREATE FUNCTION acemq.request_bytes(
    exchange text, routing_key text, body bytea, content_type text DEFAULT NULL,
    timeout interval DEFAULT '30 s', type text DEFAULT NULL, headers jsonb DEFAULT NULL)
RETURNS acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_request_bytes';
COMMENT ON FUNCTION acemq.request_bytes IS
    'sends a request of any content type at once and returns the whole reply';

CREATE FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_queue_info';
COMMENT ON FUNCTION acemq.queue_info IS
    'asks the broker how many ready messages and how many consumers a queue has';

CREATE FUNCTION acemq.peek(queue text, max_messages integer DEFAULT 10)
RETURNS SETOF acemq.message
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_peek';
COMMENT ON FUNCTION acemq.peek IS
    'returns the first messages of a classic queue and leaves them in place';

CREATE FUNCTION acemq.replay(
    queue text, exchange text DEFAULT NULL, routing_key text DEFAULT NULL,
    error_like text DEFAULT NULL, filter regproc DEFAULT NULL,
    max_messages bigint DEFAULT NULL, deadline interval DEFAULT NULL,
    restart boolean DEFAULT true, dry_run boolean DEFAULT false,
    OUT moved bigint, OUT skipped bigint, OUT reason text)
LANGUAGE c VOLATILE AS 'MODULE_PATHNAME', 'acemq_replay';
COMMENT ON FUNCTION acemq.replay IS
    'moves dead-lettered or parked messages back to their queue, or elsewhere; a rollback does not undo it';

-- Routing slips and pipelines.  Consumers in mode "step" follow them: see src/slip/.

CREATE FUNCTION acemq._check_step(valid boolean, step text, problem text, hint text) RETURNS void
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF valid IS NOT TRUE THEN
        RAISE invalid_parameter_value
            USING MESSAGE = concat_ws(': ', 'invalid argument "steps"', step, problem), HINT = hint;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._check_step IS 'internal: raises an error about a step unless the condition holds';

CREATE FUNCTION acemq._numbered_steps(steps jsonb) RETURNS TABLE (label text, step jsonb) LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(steps) = 'array' AND steps -> 0 IS NOT NULL AND steps -> 100 IS NULL, NULL,
                              'must be an array of 1 to 100 steps', 'List the steps in the order in which they run.');
    RETURN QUERY SELECT concat('step ', n, ' ("' || left(s ->> 'name', 60) || '")'), s
                 FROM jsonb_array_elements(steps) WITH ORDINALITY AS e (s, n);
END $$;
COMMENT ON FUNCTION acemq._numbered_steps IS 'internal: the elements of a step list, with their names for errors';

CREATE FUNCTION acemq._check_fields(label text, object jsonb, VARIADIC fields text[]) RETURNS void
LANGUAGE plpgsql STABLE AS $$
DECLARE
    hint constant text := format('Its fields are "%s".', array_to_string(fields, '", "'));
BEGIN
    PERFORM acemq._check_step(jsonb_typeof(object) = 'object', label, 'must be an object', hint);
    PERFORM acemq._check_step(false, label, format('unknown field "%s"', f), hint) FROM jsonb_object_keys(object - fields) f;
END $$;
COMMENT ON FUNCTION acemq._check_fields IS 'internal: raises an error unless a step is an object with known fields';

CREATE FUNCTION acemq._check_destination(label text, destination jsonb) RETURNS void LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM acemq._check_step(false, label, format('field "%s" must be a string of at most 255 bytes', key),
                              'Write it in double quotes.')
    FROM jsonb_each(jsonb_strip_nulls(destination))
    WHERE jsonb_typeof(value) <> 'string' OR octet_length(convert_to(value #>> '{}', 'UTF8')) > 255;
    PERFORM acemq._check_step(concat(destination ->> 'exchange', destination ->> 'routing_key') <> '', label,
                              'field "routing_key" is missing', 'Without "exchange", it is the name of a queue.');
END $$;
COMMENT ON FUNCTION acemq._check_destination IS 'internal: raises an error unless a step says where a message goes';

CREATE FUNCTION acemq.slip_start(
    steps jsonb, payload jsonb, type text = NULL, headers jsonb = NULL, message_id text = NULL,
    correlation_id text = NULL, causation_id text = NULL, version integer = 1
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    label text;
    step jsonb;
    stops json[];
BEGIN
    FOR label, step IN SELECT * FROM acemq._numbered_steps(steps) LOOP
        PERFORM acemq._check_fields(label, step, 'exchange', 'routing_key', 'name');
        PERFORM acemq._check_destination(label, step);
        stops := stops || json_build_object('exchange', concat(step ->> 'exchange'),
            'routingKey', concat(step ->> 'routing_key'), 'name', nullif(step ->> 'name', ''));
    END LOOP;
    headers := coalesce(nullif(nullif(headers, 'null'), '[]'), '{}')
        || jsonb_build_object('acemq-routing-slip', json_strip_nulls(json_build_object('steps', stops))::text);
    RETURN acemq.outbox_add(stops[1] ->> 'exchange', stops[1] ->> 'routingKey', payload, type, headers, message_id,
                            correlation_id, causation_id, version);
END $$;
COMMENT ON FUNCTION acemq.slip_start IS 'add a message with a routing slip to the outbox and return its id';

CREATE FUNCTION acemq.declare_pipeline(name text, steps text[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    label text;
    step text;
    seen text[] := '{}';
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 246);
    FOR label, step IN SELECT s.label, s.step #>> '{}' FROM acemq._numbered_steps(to_jsonb(steps)) s LOOP
        label := format('%s ("%s")', label, left(step, 60));
        PERFORM acemq._check_step(step ~ '^[A-Za-z0-9][A-Za-z0-9._-]*$', label, 'invalid name',
                                  'Begin with a letter or digit, and go on with those, ".", "-" or "_".'),
                acemq._check_step(octet_length(convert_to(name || '.' || step, 'UTF8')) <= 248, label, 'name is too long',
                                  'The names of pipeline and step may have 247 bytes together.'),
                acemq._check_step(step <> ALL (seen), label, 'name is used twice', 'Give each step its own name.');
        seen := seen || step;
        PERFORM acemq.declare_queue(name || '.' || step, dead_letter => false), acemq.bind(name || '.' || step, name, step);
    END LOOP;
    PERFORM acemq._declare('exchange', name, jsonb_build_object(
        'type', 'direct', 'unroutable', 'retry', 'arguments', '{}'::jsonb, 'route', array_to_string(seen, ',')));
END $$;
COMMENT ON FUNCTION acemq.declare_pipeline IS 'declare a direct exchange and a queue for each step when this transaction commits';

CREATE FUNCTION acemq._pipeline_add(
    route text, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text,
    correlation_id text, causation_id text, version integer, content_type text = NULL, priority integer = NULL,
    expiration interval = NULL, reply_to text = NULL, persistent boolean = NULL, ordering_key text = NULL
) RETURNS text LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_pipeline_add';
COMMENT ON FUNCTION acemq._pipeline_add IS 'internal: adds the first message of a run and returns the run id';

CREATE FUNCTION acemq.pipeline_start(
    name text, payload jsonb, type text = NULL, headers jsonb = NULL, message_id text = NULL,
    correlation_id text = NULL, causation_id text = NULL, version integer = 1
) RETURNS text LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    route constant text := (SELECT d.definition ->> 'route' FROM acemq.declaration d
                            WHERE d.kind = 'exchange' AND d.name = pipeline_start.name);
BEGIN
    IF route IS NULL THEN
        RAISE undefined_object USING MESSAGE = format('pipeline "%s" does not exist', name),
            HINT = 'Call acemq.declare_pipeline() in this database first.';
    END IF;
    RETURN acemq._pipeline_add(route, name, split_part(route, ',', 1), payload, type, headers, message_id,
                               correlation_id, causation_id, version);
END $$;
COMMENT ON FUNCTION acemq.pipeline_start IS 'add a message for the first step of a pipeline to the outbox and return the run id';

CREATE FUNCTION acemq.slip(m acemq.message)
RETURNS TABLE ("position" integer, name text, exchange text, routing_key text, done boolean, completed_at timestamptz)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    itinerary jsonb;
    finished jsonb;
BEGIN
    itinerary := (m.headers ->> 'acemq-routing-slip')::jsonb;
    finished := coalesce(nullif(itinerary -> 'done', 'null'), '[]');
    IF itinerary IS NOT NULL THEN
        RETURN QUERY
        SELECT n::integer - 1, s ->> 'name', s ->> 'exchange', s ->> 'routingKey', n <= jsonb_array_length(finished),
               nullif(s ->> 'completedAt', '')::timestamptz
        FROM jsonb_array_elements(finished || (itinerary -> 'steps')) WITH ORDINALITY AS e (s, n);
    ELSE
        RETURN QUERY
        SELECT n::integer - 1, s[1], nullif(m.exchange, ''), s[1],
               n <= coalesce(substring(m.properties ->> 'route_position' FROM '^\d+$')::numeric, 0), NULL::timestamptz
        FROM regexp_matches(m.properties ->> 'route', '[^,\s](?:[^,]*[^,\s])?', 'g') WITH ORDINALITY AS e (s, n);
    END IF;
EXCEPTION WHEN data_exception OR statement_too_complex THEN
    -- A malformed slip must not fail a query over a dead-letter queue; m.error has the reason.
    RETURN;
END $$;
COMMENT ON FUNCTION acemq.slip IS 'the steps of a message''s routing slip, and which of them are done';
-- Sagas: their definitions and runs.  Each saga also has a consumer "saga:NAME", which holds its queue and its role.

CREATE TABLE acemq.saga (
    name    text COLLATE "C" NOT NULL,
    version integer NOT NULL,
    steps   jsonb NOT NULL,
    CONSTRAINT saga_pkey PRIMARY KEY (name, version)
);
COMMENT ON TABLE acemq.saga IS 'saga definitions; new runs use the highest version';
COMMENT ON COLUMN acemq.saga.name IS 'the name of the saga';
COMMENT ON COLUMN acemq.saga.version IS 'grows with each change of the steps';
COMMENT ON COLUMN acemq.saga.steps IS 'the steps, with qualified function names and defaults filled in';
SELECT pg_catalog.pg_extension_config_dump('acemq.saga', '');

CREATE TRIGGER guard BEFORE INSERT OR UPDATE ON acemq.saga FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
ALTER TABLE acemq.saga ENABLE ALWAYS TRIGGER guard;
COMMENT ON TRIGGER guard ON acemq.saga IS 'a definition names functions that another role runs';

-- Steps change no indexed column, and the free space lets them be HOT updates.
CREATE TABLE acemq.saga_run (
    id                  uuid NOT NULL,
    started_at          timestamptz NOT NULL,
    finished_at         timestamptz,
    version             integer NOT NULL,
    step_index          integer,
    attempt             integer NOT NULL DEFAULT 1,
    request             integer NOT NULL DEFAULT 1,
    in_doubt            boolean NOT NULL DEFAULT false,
    name                text COLLATE "C" NOT NULL,
    key                 text COLLATE "C",
    state               text COLLATE "C" NOT NULL,
    data                jsonb NOT NULL,
    completed           text[] NOT NULL DEFAULT '{}',
    failed_at           text,
    failure             text,
    to_compensate       integer[],
    unresolved          text[] NOT NULL DEFAULT '{}',
    compensation_errors jsonb,
    CONSTRAINT saga_run_pkey PRIMARY KEY (id)
) WITH (fillfactor = 80);
CREATE UNIQUE INDEX saga_run_key ON acemq.saga_run (name, key) WHERE key IS NOT NULL;
CREATE INDEX saga_run_open ON acemq.saga_run (state, name) WHERE state IN ('running', 'compensating', 'unresolved');
COMMENT ON TABLE acemq.saga_run IS 'the state of each run of a saga; read it through the view acemq.sagas';
COMMENT ON COLUMN acemq.saga_run.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.saga_run.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.saga_run.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.saga_run.version IS 'of the definition that it began with';
COMMENT ON COLUMN acemq.saga_run.step_index IS 'of the current step, from 0; null when finished';
COMMENT ON COLUMN acemq.saga_run.attempt IS 'of the current action or compensation, from 1';
COMMENT ON COLUMN acemq.saga_run.request IS 'the number that the awaited message has in its correlation id';
COMMENT ON COLUMN acemq.saga_run.in_doubt IS 'the current remote action may have happened although no reply says so';
COMMENT ON COLUMN acemq.saga_run.name IS 'of the saga';
COMMENT ON COLUMN acemq.saga_run.key IS 'unique among the runs of a saga';
COMMENT ON COLUMN acemq.saga_run.state IS 'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.saga_run.data IS 'what each step receives';
COMMENT ON COLUMN acemq.saga_run.completed IS 'steps whose action has succeeded';
COMMENT ON COLUMN acemq.saga_run.failed_at IS 'the step whose action has failed';
COMMENT ON COLUMN acemq.saga_run.failure IS 'why; while running, a cancellation that is not acted on yet';
COMMENT ON COLUMN acemq.saga_run.to_compensate IS 'indexes of the steps to compensate after the current one';
COMMENT ON COLUMN acemq.saga_run.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.saga_run.compensation_errors IS 'the error of each unresolved step';
SELECT pg_catalog.pg_extension_config_dump('acemq.saga_run', '');

CREATE VIEW acemq.sagas WITH (security_barrier) AS
SELECT r.id, r.name, r.key, r.state, s.steps -> r.step_index ->> 'name' AS step, r.data, r.completed, r.failed_at,
       r.failure, r.unresolved, r.started_at, r.finished_at, r.compensation_errors
FROM acemq.saga_run r LEFT JOIN acemq.saga s ON s.name = r.name AND s.version = r.version
WHERE (SELECT has_function_privilege('acemq.relay_pause'::regproc, 'EXECUTE'))
   OR 'saga:' || r.name IN (SELECT c.name FROM acemq.consumer c JOIN pg_roles o ON o.rolname = c.run_as
                            WHERE pg_has_role(o.oid, 'USAGE'));
COMMENT ON VIEW acemq.sagas IS 'the runs of the sagas whose role''s privileges you have; for operators, of all sagas';
COMMENT ON COLUMN acemq.sagas.id IS 'as saga_start() returned it';
COMMENT ON COLUMN acemq.sagas.name IS 'of the saga';
COMMENT ON COLUMN acemq.sagas.key IS 'as given to saga_start()';
COMMENT ON COLUMN acemq.sagas.state IS 'running, compensating, complete, compensated or unresolved';
COMMENT ON COLUMN acemq.sagas.step IS 'the step whose action or compensation the run waits for';
COMMENT ON COLUMN acemq.sagas.data IS 'the initial data, merged with what the steps have returned';
COMMENT ON COLUMN acemq.sagas.completed IS 'steps whose action has succeeded, in order';
COMMENT ON COLUMN acemq.sagas.failed_at IS 'the step at which the run failed or was canceled';
COMMENT ON COLUMN acemq.sagas.failure IS 'the error of that step';
COMMENT ON COLUMN acemq.sagas.unresolved IS 'steps whose compensation has failed';
COMMENT ON COLUMN acemq.sagas.started_at IS 'the start of the transaction that started the run';
COMMENT ON COLUMN acemq.sagas.finished_at IS 'null while it is running or compensating';
COMMENT ON COLUMN acemq.sagas.compensation_errors IS 'the error of each unresolved step, by name';
-- The state machine of a saga run.
--
-- A run awaits one message at a time in its saga's queue: the order to call a local function, or the reply to a
-- remote request or its timeout.  The correlation id of that message is the token "RUN:REQUEST".  Each transition
-- raises the request number in the transaction of its effect, so duplicates and late replies match nothing.
--
-- Entry points turn off enable_seqscan, because handler processes keep plans that were made for empty tables.

CREATE FUNCTION acemq._saga_set_timeout(ms integer) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_set_timeout';
COMMENT ON FUNCTION acemq._saga_set_timeout IS 'internal: restarts the timer of the running handler';

CREATE FUNCTION acemq._saga_count(name text, state text, started_at timestamptz) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_count';
COMMENT ON FUNCTION acemq._saga_count IS 'internal: counts a finished run for acemq.metrics';

CREATE FUNCTION acemq._saga_target(r acemq.saga_run, steps jsonb) RETURNS jsonb LANGUAGE sql IMMUTABLE
AS $$ SELECT steps -> r.step_index -> CASE r.state WHEN 'running' THEN 'action' ELSE 'compensation' END $$;
COMMENT ON FUNCTION acemq._saga_target IS 'internal: the current action or compensation: a function name or a destination';

CREATE FUNCTION acemq._saga_order_call(run uuid, request integer, queue text, not_before timestamptz = NULL)
RETURNS text LANGUAGE sql AS $$
    SELECT acemq.outbox_add('', queue, '{}'::json, 'acemq.saga.step', correlation_id => run || ':' || request,
                            not_before => not_before)
$$;
COMMENT ON FUNCTION acemq._saga_order_call IS 'internal: adds the message that has the current local function called';

CREATE FUNCTION acemq._saga_send(r acemq.saga_run, steps jsonb, queue text, not_before timestamptz = NULL)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target constant jsonb := acemq._saga_target(r, steps);
    token constant text := r.id || ':' || r.request;
    timeout interval;
BEGIN
    IF jsonb_typeof(target) = 'string' THEN
        PERFORM acemq._saga_order_call(r.id, r.request, queue, not_before);
        RETURN;
    END IF;
    timeout := (steps -> r.step_index -> 'timeout_ms')::integer * interval '1 ms';
    -- The request expires, so that a responder that was down does not act after the compensation.
    PERFORM acemq.outbox_add(concat(target ->> 'exchange'), concat(target ->> 'routing_key'), r.data, message_id => token,
                             correlation_id => token, reply_to => queue, expiration => timeout, not_before => not_before),
            acemq.outbox_add('', queue, to_jsonb(r.attempt), 'acemq.saga.timeout', message_id => token || ':' || r.attempt,
                             correlation_id => token, not_before => coalesce(not_before, clock_timestamp()) + timeout);
END $$;
COMMENT ON FUNCTION acemq._saga_send IS 'internal: adds the messages for the current step to the outbox';

CREATE FUNCTION acemq._saga_is_unsent(message_id text, will_repeat boolean) RETURNS boolean
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_is_unsent';
COMMENT ON FUNCTION acemq._saga_is_unsent IS 'internal: whether the message still waits in the outbox';

CREATE FUNCTION acemq._saga_withdraw(r acemq.saga_run, will_repeat boolean = false) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    token constant text := r.id || ':' || r.request;
BEGIN
    -- Only for rows that exist: outbox_cancel() reads the whole outbox for one that does not.
    PERFORM acemq.outbox_cancel(id) FROM unnest(ARRAY[token, token || ':' || r.attempt]) id
    WHERE acemq._saga_is_unsent(id, will_repeat);
END $$;
COMMENT ON FUNCTION acemq._saga_withdraw IS 'internal: takes the request and timeout of a remote step out of the outbox';

CREATE FUNCTION acemq._saga_advance(r acemq.saga_run, steps jsonb, queue text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF r.state = 'running' THEN
        r.step_index := nullif(r.step_index + 1, jsonb_array_length(steps));
    ELSE
        r.step_index := r.to_compensate[1];
        r.to_compensate := r.to_compensate[2:];
    END IF;
    r.request := r.request + 1;
    r.attempt := 1;
    IF r.step_index IS NOT NULL THEN
        PERFORM acemq._saga_send(r, steps, queue);
    ELSE
        r.state := CASE WHEN r.state = 'running' THEN 'complete' WHEN r.unresolved = '{}' THEN 'compensated'
                        ELSE 'unresolved' END;
        r.finished_at := clock_timestamp();
        PERFORM acemq._saga_count(r.name, r.state, r.started_at);
    END IF;
    UPDATE acemq.saga_run
    SET state = r.state, step_index = r.step_index, request = r.request, attempt = 1, in_doubt = false, data = r.data,
        completed = r.completed, failed_at = r.failed_at, failure = r.failure, to_compensate = r.to_compensate,
        unresolved = r.unresolved, compensation_errors = r.compensation_errors, finished_at = r.finished_at
    WHERE id = r.id;
END $$;
COMMENT ON FUNCTION acemq._saga_advance IS 'internal: goes on to the next action or compensation, or finishes, and stores the run';

CREATE FUNCTION acemq._saga_give_up(r acemq.saga_run, steps jsonb, queue text, reason text)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step constant text := steps -> r.step_index ->> 'name';
BEGIN
    IF r.state = 'running' THEN
        r.state := 'compensating';
        r.failed_at := step;
        r.failure := reason;
        r.to_compensate := ARRAY(SELECT i FROM generate_series(r.step_index, 0, -1) i
                                 WHERE steps -> i ? 'compensation' AND (i < cardinality(r.completed) OR r.in_doubt));
    ELSE
        r.unresolved := r.unresolved || step;
        r.compensation_errors := coalesce(r.compensation_errors, '{}') || jsonb_build_object(step, reason);
    END IF;
    BEGIN
        PERFORM acemq._saga_advance(r, steps, queue);
    EXCEPTION WHEN program_limit_exceeded OR data_exception THEN
        -- The data cannot be sent to the next, remote, compensation, which therefore fails too.
        IF r.to_compensate = '{}' THEN
            RAISE;
        END IF;
        r.step_index := r.to_compensate[1];
        r.to_compensate := r.to_compensate[2:];
        PERFORM acemq._saga_give_up(r, steps, queue, SQLERRM);
    END;
END $$;
COMMENT ON FUNCTION acemq._saga_give_up IS 'internal: the current action or compensation has failed for good';

CREATE FUNCTION acemq._saga_succeeded(r acemq.saga_run, steps jsonb, queue text, result jsonb)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF jsonb_typeof(result) = 'object' THEN
        r.data := r.data || result;
    END IF;
    IF r.state = 'running' THEN
        r.completed := r.completed || (steps -> r.step_index ->> 'name');
    END IF;
    -- An action may cancel its own run.
    IF r.state = 'running' AND r.failure IS NOT NULL THEN
        PERFORM acemq._saga_give_up(r, steps, queue, r.failure);
    ELSE
        PERFORM acemq._saga_advance(r, steps, queue);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_succeeded IS 'internal: the current action or compensation has succeeded';

CREATE FUNCTION acemq._saga_attempt_failed(r acemq.saga_run, steps jsonb, queue text, reason text, timed_out boolean = false)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    r.in_doubt := r.in_doubt OR timed_out;
    IF r.attempt >= (steps -> r.step_index -> 'attempts')::integer THEN
        PERFORM acemq._saga_give_up(r, steps, queue, reason);
        RETURN;
    END IF;
    -- After a timeout the request keeps its id: the responder can recognize it, and a late reply still counts.
    UPDATE acemq.saga_run SET attempt = attempt + 1, request = request + (NOT timed_out)::integer, in_doubt = r.in_doubt
    WHERE id = r.id RETURNING * INTO r;
    PERFORM acemq._saga_send(r, steps, queue, clock_timestamp() + least(2 ^ (r.attempt - 2), 60) * interval '1 s');
END $$;
COMMENT ON FUNCTION acemq._saga_attempt_failed IS 'internal: schedules the next attempt, or gives up after the last';

CREATE FUNCTION acemq._saga_run_id(token text) RETURNS uuid LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN translate(left(token, 37), '123456789abcdef', '000000000000000') = '00000000-0000-0000-0000-000000000000:'
                THEN left(token, 36)::uuid END
$$;
COMMENT ON FUNCTION acemq._saga_run_id IS 'internal: the run that a token names; null for any other text';

-- Only the saga's own role gets the run, because every role of the consumer set may call the entry points.
CREATE FUNCTION acemq._saga_lock(token text, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
DECLARE
    run_id uuid;
BEGIN
    run_id := acemq._saga_run_id(token);
    SELECT * INTO run FROM acemq.saga_run WHERE id = run_id AND request::text = substr(token, 38) FOR UPDATE;
    IF run.step_index IS NOT NULL THEN
        SELECT s.steps, c.queue INTO steps, queue FROM acemq.saga s, acemq.consumer c
        WHERE s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name AND c.run_as = session_user;
        IF NOT FOUND THEN
            RAISE insufficient_privilege USING MESSAGE = format('permission denied for saga "%s"', run.name),
                HINT = 'Only the consumer of a saga runs its steps.';
        END IF;
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_lock IS 'internal: locks the run that awaits this token; steps is null if none does';

CREATE FUNCTION acemq._saga_reply(r acemq.saga_run, steps jsonb, queue text, m acemq.message)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF m.type = 'acemq.saga.timeout' AND m.payload <> to_jsonb(r.attempt) THEN
        RETURN;
    END IF;
    PERFORM acemq._saga_withdraw(r, will_repeat => m.type = 'acemq.saga.timeout');
    IF m.type = 'acemq.saga.timeout' AND acemq._saga_is_unsent(m.correlation_id, false) THEN
        -- The relay is trying the request right now.  If that fails, it must not go out after the compensation.
        PERFORM acemq.schedule_in('300 ms', '', queue, m.payload, m.type, correlation_id => m.correlation_id);
    ELSIF m.type = 'acemq.saga.timeout' THEN
        PERFORM acemq._saga_attempt_failed(r, steps, queue, 'timed out waiting for the reply', timed_out => true);
    ELSIF m.headers ->> 'acemq-error' IS NOT NULL THEN
        PERFORM acemq._saga_attempt_failed(r, steps, queue, m.headers ->> 'acemq-error');
    ELSE
        -- Whatever its content type: a reply that is neither empty nor JSON raises an error, which fails the step.
        PERFORM acemq._saga_succeeded(r, steps, queue, coalesce(m.payload, nullif(convert_from(m.body, 'UTF8'), '')::jsonb));
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_reply IS 'internal: acts on the reply or the timeout of a remote step';

CREATE FUNCTION acemq._saga_begin_step(m acemq.message, OUT call text, OUT data jsonb)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    token constant text := m.correlation_id;
    run_id constant uuid := acemq._saga_run_id(token);
    timeout_ms integer;
    locked record;
    r acemq.saga_run;
BEGIN
    -- The order to call a local function, unless the run was canceled.  This decides the rate of steps.
    SELECT format('SELECT pg_catalog.to_jsonb(%s($1))', target #>> '{}'), run.data, (step -> 'timeout_ms')::integer
    INTO call, data, timeout_ms
    FROM acemq.saga_run run, acemq.saga s, acemq.consumer c,
         LATERAL (SELECT s.steps -> run.step_index AS step) current_step,
         LATERAL (SELECT step -> CASE run.state WHEN 'running' THEN 'action' ELSE 'compensation' END AS target) t
    WHERE run.id = run_id AND run.request::text = substr(token, 38) AND (run.state <> 'running' OR run.failure IS NULL)
      AND s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name AND c.run_as = session_user
      AND jsonb_typeof(target) = 'string'
    FOR UPDATE OF run;
    IF FOUND THEN
        PERFORM acemq._saga_set_timeout(timeout_ms);
        RETURN;
    END IF;

    locked := acemq._saga_lock(token);
    -- A responder may echo the property and have a correlation header of its own.
    IF locked.steps IS NULL THEN
        locked := acemq._saga_lock(m.properties ->> 'correlation_id');
    END IF;
    r := locked.run;
    IF locked.steps IS NULL THEN
        RETURN;
    ELSIF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        PERFORM acemq._saga_reply(r, locked.steps, locked.queue, m);
    ELSIF r.state = 'running' AND r.failure IS NOT NULL THEN
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, r.failure);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_begin_step IS 'internal: acts on a message, or returns the local call that it asks for';

CREATE FUNCTION acemq._saga_end_step(token text, result jsonb)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    locked record;
BEGIN
    -- The common transition, from one local action to the next, in one statement.
    UPDATE acemq.saga_run r
    SET step_index = r.step_index + 1, request = r.request + 1, attempt = 1, in_doubt = false,
        data = CASE WHEN jsonb_typeof(result) = 'object' THEN r.data || result ELSE r.data END,
        completed = r.completed || (s.steps -> r.step_index ->> 'name')
    FROM acemq.saga s, acemq.consumer c
    WHERE r.id = left(token, 36)::uuid AND r.request::text = substr(token, 38) AND r.failure IS NULL
      AND r.state IS NOT DISTINCT FROM 'running'  -- with "=" the planner could prefer the index saga_run_open
      AND s.name = r.name AND s.version = r.version AND c.name = 'saga:' || r.name AND c.run_as = session_user
      AND jsonb_typeof(s.steps -> r.step_index + 1 -> 'action') = 'string'
    RETURNING acemq._saga_order_call(r.id, r.request, c.queue) INTO locked;
    IF FOUND THEN
        RETURN;
    END IF;

    locked := acemq._saga_lock(token);
    IF locked.steps IS NOT NULL THEN
        PERFORM acemq._saga_succeeded(locked.run, locked.steps, locked.queue, result);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_end_step IS 'internal: records the result of a local call';

-- Neither SECURITY DEFINER nor with settings: the user's function runs as the saga's role, with its search_path.
CREATE FUNCTION acemq._saga_handle(m acemq.message) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    step constant record := acemq._saga_begin_step(m);
    result pg_catalog.jsonb;
BEGIN
    IF step.call IS NOT NULL THEN
        EXECUTE step.call INTO result USING step.data;
        PERFORM acemq._saga_end_step(m.correlation_id, result);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_handle IS 'internal: the handler of every saga''s consumer';

CREATE FUNCTION acemq._saga_message_failed(token text, reason text, final boolean)
RETURNS boolean LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    locked record;
    r acemq.saga_run;
BEGIN
    locked := acemq._saga_lock(token);
    IF locked.steps IS NULL THEN
        RETURN false;
    END IF;
    r := locked.run;
    -- A reply that cannot be read or acted on does not say that the action failed.
    IF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        r.in_doubt := true;
        PERFORM acemq._saga_withdraw(r);
    END IF;
    IF final OR r.in_doubt THEN
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, reason);
    ELSE
        PERFORM acemq._saga_attempt_failed(r, locked.steps, locked.queue, reason);
    END IF;
    RETURN true;
EXCEPTION WHEN insufficient_privilege THEN
    RETURN false;
END $$;
COMMENT ON FUNCTION acemq._saga_message_failed IS 'internal: records that the handler''s transaction was rolled back';
-- Defining and dropping sagas.

CREATE FUNCTION acemq._saga_function(label text, written text, role name, schemas name[])
RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
    hint constant text := 'Name a function that takes jsonb and returns jsonb or void.';
    parts name[];
    f record;
BEGIN
    BEGIN
        parts := parse_ident(regexp_replace(written, '\(\s*jsonb\s*\)\s*$', '', 'i'));
    EXCEPTION WHEN invalid_parameter_value THEN
        parts := NULL;
    END;
    PERFORM acemq._check_step(cardinality(parts) <= 2, label, format('"%s" is not a function name', written), hint);
    IF cardinality(parts) = 2 THEN
        schemas := parts[1:1];
    END IF;
    SELECT p.*, nspname INTO f FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace
    WHERE proname = parts[cardinality(parts)] AND nspname = ANY (schemas) AND nspname !~ '^pg_temp_'
      AND pronargs = 1 AND proargtypes[0] = 'jsonb'::regtype AND prokind = 'f'
    ORDER BY array_position(schemas, nspname) LIMIT 1;
    PERFORM acemq._check_step(FOUND, label, format('function %s(jsonb) does not exist', array_to_string(parts, '.')), hint);
    PERFORM acemq._check_step(f.prorettype IN ('jsonb'::regtype, 'void'::regtype) AND NOT f.proretset, label,
                              format('function %s has the wrong result type', f.oid::regprocedure), hint);
    IF NOT (has_function_privilege(role, f.oid, 'EXECUTE') AND has_schema_privilege(role, f.pronamespace, 'USAGE')) THEN
        RAISE insufficient_privilege
            USING MESSAGE = format('%s: role "%s" may not execute function %s', label, role, f.oid::regprocedure),
                  HINT = 'Grant it EXECUTE on the function and USAGE on its schema.';
    END IF;
    RETURN format('%I.%I', f.nspname, f.proname);
END $$;
COMMENT ON FUNCTION acemq._saga_function IS 'internal: the qualified name of a step''s function, checked';

CREATE FUNCTION acemq._saga_checked_step(label text, step jsonb, role name, schemas name[])
RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
DECLARE
    attempts constant text := coalesce(step ->> 'attempts', '1');
    timeout interval;
    field text;
    place text;
BEGIN
    PERFORM acemq._check_fields(label, step, 'name', 'action', 'compensation', 'timeout', 'attempts');
    step := jsonb_strip_nulls(step);
    BEGIN
        timeout := coalesce(step ->> 'timeout', '30 s')::interval;
    EXCEPTION WHEN data_exception THEN
        timeout := NULL;
    END;
    PERFORM acemq._check_step(jsonb_typeof(step -> 'name') = 'string' AND length(step ->> 'name') BETWEEN 1 AND 100, label,
                              'field "name" must be a string of 1 to 100 characters', 'Give each step its own name.'),
            acemq._check_step(step ? 'action', label, 'field "action" is missing',
                              'Name a function, or give {"exchange": ..., "routing_key": ...}.'),
            acemq._check_step(timeout BETWEEN '1 ms' AND '24 days', label,
                              'field "timeout" must be an interval of 1 ms to 24 days', 'For example: "30 s".'),
            acemq._check_step(attempts ~ '^([1-9][0-9]{0,2}|1000)$', label,
                              'field "attempts" must be an integer from 1 to 1000', 'The first attempt counts.');
    FOREACH field IN ARRAY '{action,compensation}'::text[] LOOP
        place := format('%s, field "%s"', label, field);
        IF jsonb_typeof(step -> field) = 'string' THEN
            step := step || jsonb_build_object(field, acemq._saga_function(place, step ->> field, role, schemas));
        ELSIF step ? field THEN
            PERFORM acemq._check_fields(place, step -> field, 'exchange', 'routing_key');
            PERFORM acemq._check_destination(place, step -> field);
        END IF;
    END LOOP;
    RETURN step - 'timeout'
        || jsonb_build_object('attempts', attempts::integer, 'timeout_ms', ceil(extract(epoch FROM timeout) * 1000));
END $$;
COMMENT ON FUNCTION acemq._saga_checked_step IS 'internal: a step as it is stored';

CREATE FUNCTION acemq._saga_declare_queue(name text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    queue constant text := (SELECT format('acemq.saga.%s.%s-%s', name, to_hex(s.system_identifier), d.oid)
                            FROM pg_control_system() s, pg_database d WHERE d.datname = current_database());
BEGIN
    -- By default RabbitMQ 4 drops a message after 20 lost connections, which would strand its run.
    PERFORM acemq.declare_queue(queue, arguments => '{"x-delivery-limit": 1000000}');
    RETURN queue;
END $$;
COMMENT ON FUNCTION acemq._saga_declare_queue IS 'internal: declares the queue that a saga has in this database alone';

CREATE FUNCTION acemq._saga_define(caller name, name text, steps jsonb, run_as name, schemas name[])
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    latest acemq.saga;
    checked jsonb := '[]';
    queue text;
    label text;
    step jsonb;
BEGIN
    PERFORM acemq._check_broker_name('name', name, max_bytes => 100);
    LOCK acemq.saga IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO latest FROM acemq.saga s WHERE s.name = name ORDER BY s.version DESC LIMIT 1;
    queue := acemq._saga_declare_queue(name);
    IF latest IS NULL THEN
        PERFORM acemq._consumer_create(caller, 'saga:' || name, queue, 'acemq._saga_handle', idempotency_key => 'none',
                                       run_as => run_as, mode => 'saga');
    ELSIF run_as IS NOT NULL THEN
        PERFORM acemq._consumer_alter(caller, 'saga:' || name, run_as => run_as);
    END IF;
    -- Not the caller: runs in flight must not gain the rights of a superuser who changes the definition.
    run_as := (acemq._consumer_for_update(caller, 'saga:' || name)).run_as;

    FOR label, step IN SELECT * FROM acemq._numbered_steps(steps) LOOP
        step := acemq._saga_checked_step(label, step, run_as, schemas);
        PERFORM acemq._check_step(NOT checked @> jsonb_build_array(jsonb_build_object('name', step -> 'name')), label,
                                  'field "name" is used twice', 'Give each step its own name.');
        checked := checked || step;
    END LOOP;
    IF checked IS DISTINCT FROM latest.steps THEN
        INSERT INTO acemq.saga VALUES (name, coalesce(latest.version, 0) + 1, checked);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_define IS 'internal: saga_define() for this caller';

-- The default of "schemas" is evaluated with the caller's search_path, which _saga_define() does not have.
CREATE FUNCTION acemq.saga_define(name text, steps jsonb, run_as name = NULL, schemas name[] = current_schemas(true))
RETURNS void LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.saga_define IS 'define a saga, or replace its steps for the runs that start from now on';

CREATE FUNCTION acemq._saga_drop(caller name, name text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    queue text;
BEGIN
    DELETE FROM acemq.saga s WHERE s.name = name;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('saga "%s" does not exist', name), HINT = 'Check the name.';
    END IF;
    queue := (acemq._consumer_for_update(caller, 'saga:' || name)).queue;
    -- Waits for transactions that are starting a run.
    LOCK acemq.saga_run IN SHARE ROW EXCLUSIVE MODE;
    IF EXISTS (SELECT FROM acemq.saga_run r WHERE r.name = name AND r.state IN ('running', 'compensating', 'unresolved')) THEN
        RAISE object_in_use USING MESSAGE = format('saga "%s" has unfinished or unresolved runs', name),
            HINT = 'See acemq.sagas, and end them with acemq.saga_cancel(), saga_retry() or saga_purge().';
    END IF;
    DELETE FROM acemq.saga_run r WHERE r.name = name;
    PERFORM acemq._consumer_drop(caller, 'saga:' || name), acemq.undeclare('queue', queue);
END $$;
COMMENT ON FUNCTION acemq._saga_drop IS 'internal: saga_drop() for this caller';

CREATE FUNCTION acemq.saga_drop(name text) RETURNS void LANGUAGE c AS 'MODULE_PATHNAME', 'acemq_call_with_caller';
COMMENT ON FUNCTION acemq.saga_drop IS 'remove a saga, its consumer and its finished runs';

CREATE FUNCTION acemq._saga_keep_consumer() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF (NEW.mode, NEW.max_attempts, NEW.idempotency_key) IS DISTINCT FROM ('saga', 1, 'none')
       AND EXISTS (SELECT FROM acemq.saga WHERE 'saga:' || name = OLD.name) THEN
        RAISE dependent_objects_still_exist USING MESSAGE = format('consumer "%s" belongs to a saga', OLD.name),
            HINT = 'Use acemq.saga_define() or acemq.saga_drop().';
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_keep_consumer IS 'internal: refuses changes to a saga''s consumer that would strand its runs';

CREATE TRIGGER keep_for_saga AFTER UPDATE OR DELETE ON acemq.consumer
FOR EACH ROW WHEN (OLD.mode = 'saga') EXECUTE FUNCTION acemq._saga_keep_consumer();
COMMENT ON TRIGGER keep_for_saga ON acemq.consumer IS 'a saga depends on its consumer';

CREATE FUNCTION acemq._saga_redirect(old_queue text, new_queue text) RETURNS void
LANGUAGE c STRICT AS 'MODULE_PATHNAME', 'acemq_saga_redirect';
COMMENT ON FUNCTION acemq._saga_redirect IS 'internal: readdresses the outbox rows for a saga''s queue';

-- A copy must not take the original's messages, and those that its runs await are not in the dump.
CREATE FUNCTION acemq._saga_adopt() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    saga record;
    own_queue text;
BEGIN
    FOR saga IN SELECT DISTINCT s.name, c.queue FROM acemq.saga s JOIN acemq.consumer c ON c.name = 'saga:' || s.name LOOP
        own_queue := acemq._saga_declare_queue(saga.name);
        CONTINUE WHEN own_queue = saga.queue;
        PERFORM acemq.undeclare('queue', saga.queue);
        UPDATE acemq.consumer SET queue = own_queue WHERE name = 'saga:' || saga.name;
        PERFORM acemq._saga_redirect(saga.queue, own_queue);
        PERFORM acemq.saga_retry(id) FROM acemq.saga_run WHERE name = saga.name AND state IN ('running', 'compensating');
    END LOOP;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION acemq._saga_adopt IS 'internal: gives the sagas of a resumed copy their own queues';

CREATE TRIGGER adopt_sagas AFTER DELETE ON acemq.identity FOR EACH STATEMENT EXECUTE FUNCTION acemq._saga_adopt();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER adopt_sagas;
COMMENT ON TRIGGER adopt_sagas ON acemq.identity IS 'fires in relay_resume()';
-- Starting, awaiting, canceling, retrying and purging the runs of sagas.

CREATE FUNCTION acemq.saga_start(name text, data jsonb, key text = NULL)
RETURNS uuid LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    -- Version 7: ids that rise with time keep inserts at one end of the index, however many runs are kept.
    run_id constant uuid := lpad(to_hex((date_part('epoch', clock_timestamp()) * 1000)::bigint), 12, '0')
                            || '7' || substr(gen_random_uuid()::text, 16);
    saga record;
    r acemq.saga_run;
BEGIN
    IF jsonb_typeof(data) IS DISTINCT FROM 'object' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'argument "data" must be a JSON object',
            HINT = 'The results of the steps are merged into it. Pass ''{}'' for none.';
    ELSIF key IS NOT NULL THEN
        PERFORM acemq._check_broker_name('key', key);
    END IF;
    -- Before reading the definition, so that saga_drop() cannot come between.
    LOCK acemq.saga_run IN ROW EXCLUSIVE MODE;
    SELECT s.version, s.steps, c.queue INTO saga FROM acemq.saga s, acemq.consumer c
    WHERE s.name = saga_start.name AND c.name = 'saga:' || saga_start.name ORDER BY s.version DESC LIMIT 1;
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = format('saga "%s" does not exist', name),
            HINT = 'Call acemq.saga_define() first.';
    END IF;
    LOOP
        INSERT INTO acemq.saga_run (id, started_at, name, version, key, state, step_index, data)
        VALUES (run_id, now(), name, saga.version, key, 'running', 0, data) ON CONFLICT DO NOTHING RETURNING * INTO r;
        EXIT WHEN FOUND;
        SELECT * INTO r FROM acemq.saga_run t WHERE t.name = saga_start.name AND t.key = saga_start.key;
        IF FOUND THEN
            RETURN r.id;
        END IF;
    END LOOP;
    PERFORM acemq._saga_send(r, saga.steps, saga.queue);
    RETURN r.id;
END $$;
COMMENT ON FUNCTION acemq.saga_start IS 'start a run when this transaction commits and return its id; the same key gives the same run';

CREATE FUNCTION acemq._saga_run_missing(id uuid) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE undefined_object USING MESSAGE = format('saga run "%s" does not exist', id),
        HINT = 'Its transaction may not have committed, or it was purged.';
END $$;
COMMENT ON FUNCTION acemq._saga_run_missing IS 'internal: raises the error for an unknown run';

CREATE FUNCTION acemq.saga_wait(id uuid, timeout interval = '30 s')
RETURNS acemq.sagas LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    deadline constant timestamptz := clock_timestamp() + coalesce(timeout, '30 s');
    pause interval := '2 ms';
    run acemq.sagas;
BEGIN
    LOOP
        SELECT * INTO run FROM acemq.sagas s WHERE s.id = saga_wait.id;
        IF NOT FOUND THEN
            PERFORM acemq._saga_run_missing(id);
        ELSIF run.finished_at IS NOT NULL THEN
            RETURN run;
        ELSIF run.started_at = now() AND pg_current_xact_id_if_assigned() IS NOT NULL
              OR current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
            RAISE active_sql_transaction USING MESSAGE = 'this transaction cannot see the saga run finish',
                HINT = 'Commit acemq.saga_start() first, and wait at isolation level READ COMMITTED.';
        ELSIF clock_timestamp() >= deadline THEN
            RAISE SQLSTATE 'AQ007' USING MESSAGE = format('saga run "%s" did not finish in time', id),
                DETAIL = format('It is %s step "%s".', run.state, run.step),
                HINT = 'The run continues. If it makes no progress, see acemq.doctor().';
        END IF;
        PERFORM pg_sleep_for(least(pause, deadline - clock_timestamp()));
        pause := least(pause * 1.5, '100 ms');
    END LOOP;
END $$;
COMMENT ON FUNCTION acemq.saga_wait IS 'wait until a run has finished, in whatever state, and return it';

CREATE FUNCTION acemq._saga_for_update(run_id uuid, OUT run acemq.saga_run, OUT steps jsonb, OUT queue text)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO run FROM acemq.saga_run WHERE id = run_id FOR UPDATE;
    SELECT s.steps, c.queue INTO steps, queue FROM acemq.saga s, acemq.consumer c
    WHERE s.name = run.name AND s.version = run.version AND c.name = 'saga:' || run.name;
    IF NOT FOUND THEN
        PERFORM acemq._saga_run_missing(run_id);
    END IF;
END $$;
COMMENT ON FUNCTION acemq._saga_for_update IS 'internal: locks a run, and returns it with its definition and queue';

CREATE FUNCTION acemq.saga_cancel(id uuid)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    locked constant record := acemq._saga_for_update(id);
    r acemq.saga_run := locked.run;
BEGIN
    IF r.state <> 'running' THEN
        RETURN false;
    ELSIF jsonb_typeof(acemq._saga_target(r, locked.steps)) = 'object' THEN
        r.in_doubt := true;
        PERFORM acemq._saga_withdraw(r);
        PERFORM acemq._saga_give_up(r, locked.steps, locked.queue, 'canceled');
    ELSE
        -- Left to the handler, because the caller may be this very action, which then has to be compensated too.
        UPDATE acemq.saga_run t SET failure = 'canceled' WHERE t.id = r.id;
        PERFORM acemq._saga_send(r, locked.steps, locked.queue);
    END IF;
    RETURN true;
END $$;
COMMENT ON FUNCTION acemq.saga_cancel IS 'stop a run and compensate its steps; false if it was not running';

CREATE FUNCTION acemq.saga_retry(id uuid)
RETURNS boolean LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    locked constant record := acemq._saga_for_update(id);
    r acemq.saga_run := locked.run;
BEGIN
    IF r.state = 'unresolved' THEN
        r.to_compensate := ARRAY(SELECT i FROM generate_series(jsonb_array_length(locked.steps) - 1, 0, -1) i
                                 WHERE locked.steps -> i ->> 'name' = ANY (r.unresolved));
        r.state := 'compensating';
        r.unresolved := '{}';
        r.compensation_errors := NULL;
        r.finished_at := NULL;
        PERFORM acemq._saga_advance(r, locked.steps, locked.queue);
    ELSIF r.finished_at IS NULL THEN
        PERFORM acemq._saga_withdraw(r, will_repeat => true);
        PERFORM acemq._saga_send(r, locked.steps, locked.queue);
    END IF;
    RETURN r.finished_at IS NULL;
END $$;
COMMENT ON FUNCTION acemq.saga_retry IS 'run the unresolved compensations again, or resend the current step; false if there is neither';

CREATE FUNCTION acemq.saga_purge(older_than interval, id uuid = NULL)
RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    cutoff constant timestamptz := clock_timestamp() - older_than;
    purged bigint;
BEGIN
    PERFORM acemq._consumer_require(older_than >= '0', 'older_than', older_than, 'Use an interval such as ''30 days''.');
    DELETE FROM acemq.saga_run r
    WHERE r.finished_at <= cutoff AND (r.id = saga_purge.id OR saga_purge.id IS NULL AND r.state <> 'unresolved');
    GET DIAGNOSTICS purged = ROW_COUNT;
    RETURN purged;
END $$;
COMMENT ON FUNCTION acemq.saga_purge IS 'delete complete and compensated runs that finished so long ago, or the given finished run';
-- Binary payloads and uuid keys without a cast.

-- It has no overloads, so an untyped parameter is read as bytea.
CREATE FUNCTION acemq.outbox_add_bytes(
    exchange text, routing_key text, payload bytea,
    type text DEFAULT NULL, headers jsonb DEFAULT NULL, message_id text DEFAULT NULL,
    correlation_id text DEFAULT NULL, causation_id text DEFAULT NULL, version integer DEFAULT 1,
    content_type text DEFAULT NULL, priority integer DEFAULT NULL, expiration interval DEFAULT NULL,
    reply_to text DEFAULT NULL, persistent boolean DEFAULT true, ordering_key text DEFAULT NULL,
    not_before timestamptz DEFAULT NULL)
RETURNS text
AS 'MODULE_PATHNAME', 'acemq_outbox_add_bytea'
LANGUAGE C VOLATILE PARALLEL UNSAFE;
COMMENT ON FUNCTION acemq.outbox_add_bytes IS 'outbox_add for a bytea payload, also where the driver declares no type';

-- A uuid key is its text in lower case.  An untyped literal still picks the text form.

CREATE FUNCTION acemq.idempotency_claim(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS acemq.claim LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_claim(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_claim(uuid, interval, text) IS 'idempotency_claim for a uuid key';

CREATE FUNCTION acemq.idempotency_first_time(key uuid, lease interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_first_time(key::text, lease, owner);
COMMENT ON FUNCTION acemq.idempotency_first_time(uuid, interval, text) IS 'idempotency_first_time for a uuid key';

CREATE FUNCTION acemq.idempotency_confirm(key uuid, retention interval DEFAULT NULL, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirm(key::text, retention, owner);
COMMENT ON FUNCTION acemq.idempotency_confirm(uuid, interval, text) IS 'idempotency_confirm for a uuid key';

CREATE FUNCTION acemq.idempotency_forget(key uuid, owner text DEFAULT NULL)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_forget(key::text, owner);
COMMENT ON FUNCTION acemq.idempotency_forget(uuid, text) IS 'idempotency_forget for a uuid key';

CREATE FUNCTION acemq.idempotency_confirmed(key uuid)
    RETURNS boolean LANGUAGE sql VOLATILE
    RETURN acemq.idempotency_confirmed(key::text);
COMMENT ON FUNCTION acemq.idempotency_confirmed(uuid) IS 'idempotency_confirmed for a uuid key';
-- Row changes as messages.  PostgreSQL checks EXECUTE when the trigger is created,
-- not when it fires, so a role that writes the table needs no privilege of ours.
CREATE FUNCTION acemq.outbox_trigger() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_trigger';
COMMENT ON FUNCTION acemq.outbox_trigger() IS
    'AFTER trigger that adds a message for each change; arguments: exchange [, routing key prefix [, columns to omit]]';
-- Triggers that keep the extension working when its tables are changed directly,
-- as test cleaners do.  ALWAYS, because those often set session_replication_role.

CREATE FUNCTION acemq._outbox_changed() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_outbox_changed';
COMMENT ON FUNCTION acemq._outbox_changed() IS 'internal: has the worker count the outbox again after a direct change';

CREATE TRIGGER outbox_changed BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.outbox
    EXECUTE FUNCTION acemq._outbox_changed();
ALTER TABLE acemq.outbox ENABLE ALWAYS TRIGGER outbox_changed;

CREATE FUNCTION acemq._identity_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_identity_truncate';
COMMENT ON FUNCTION acemq._identity_truncate() IS 'internal: keeps the database relaying, paused or fenced over a TRUNCATE';

CREATE TRIGGER identity_before_truncate BEFORE TRUNCATE ON acemq.identity EXECUTE FUNCTION acemq._identity_truncate();
CREATE TRIGGER identity_after_truncate AFTER TRUNCATE ON acemq.identity EXECUTE FUNCTION acemq._identity_truncate();
ALTER TABLE acemq.identity ENABLE ALWAYS TRIGGER identity_before_truncate, ENABLE ALWAYS TRIGGER identity_after_truncate;

CREATE FUNCTION acemq._schema_registry_seq_truncate() RETURNS trigger
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_schema_registry_seq_truncate';
COMMENT ON FUNCTION acemq._schema_registry_seq_truncate() IS 'internal: puts the row of the counter back after a TRUNCATE';

CREATE TRIGGER schema_registry_seq_truncate AFTER TRUNCATE ON acemq.schema_registry_seq
    EXECUTE FUNCTION acemq._schema_registry_seq_truncate();
ALTER TABLE acemq.schema_registry_seq ENABLE ALWAYS TRIGGER schema_registry_seq_truncate;
-- For an application's own tests.  Both raise 55000 in a database that relays.

CREATE FUNCTION acemq.test_messages() RETURNS SETOF acemq.message
    LANGUAGE c VOLATILE PARALLEL UNSAFE ROWS 10
    AS 'MODULE_PATHNAME', 'acemq_test_messages';
COMMENT ON FUNCTION acemq.test_messages() IS 'the messages in the outbox, oldest first, as a handler would receive them';

CREATE FUNCTION acemq.test_reset() RETURNS void
    LANGUAGE c VOLATILE PARALLEL UNSAFE
    AS 'MODULE_PATHNAME', 'acemq_test_reset';
COMMENT ON FUNCTION acemq.test_reset() IS 'deletes messages, idempotency keys, claim checks and saga runs; keeps definitions';
-- Close the new objects, then grant them to the roles that hold their privilege set.
CREATE FUNCTION acemq._extension_updated(old_objects text[]) RETURNS void
    LANGUAGE c STRICT
    AS 'MODULE_PATHNAME', 'acemq_extension_updated';
SELECT acemq._extension_updated(array_agg(object)) FROM acemq._before_update;
DROP FUNCTION acemq._extension_updated;
DROP TABLE acemq._before_update;
