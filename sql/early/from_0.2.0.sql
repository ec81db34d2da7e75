-- From the tables of 0.2.0 to those that migrations/0.3.0 creates.

COMMENT ON SCHEMA acemq IS 'acemq: transactional messaging with RabbitMQ';
CREATE INDEX outbox_stuck ON acemq.outbox (created_at)
    WHERE properties IS NOT NULL AND mandatory IS NOT TRUE AND last_error IS NOT NULL
      AND retired_at IS NULL AND published_at IS NULL;
COMMENT ON TABLE acemq.outbox IS 'messages waiting for the broker, retired ones, and published ones while acemq.outbox_retention keeps them';
COMMENT ON COLUMN acemq.outbox.id IS 'order of adding; rows of a lane leave in this order';
COMMENT ON SEQUENCE acemq.outbox_id_seq IS 'of outbox.id';
COMMENT ON COLUMN acemq.outbox.created_at IS 'when the message was added; x-acemq-first-seen';
COMMENT ON COLUMN acemq.outbox.attempts IS 'failed ones since it was added or released';
COMMENT ON COLUMN acemq.outbox.version IS 'x-acemq-version: version of the payload''s schema';
COMMENT ON COLUMN acemq.outbox.persistent IS 'true: delivery mode 2; false: 1';
COMMENT ON COLUMN acemq.outbox.caller_id IS 'the message id was given by the caller, so it is unique while the row exists';
COMMENT ON COLUMN acemq.outbox.message_id IS 'property message-id and x-acemq-id';
COMMENT ON COLUMN acemq.outbox.exchange IS 'where the message goes; empty: the default exchange';
COMMENT ON COLUMN acemq.outbox.routing_key IS 'of the message; for the default exchange the name of a queue';
COMMENT ON COLUMN acemq.outbox.content_type IS 'property content-type';
COMMENT ON COLUMN acemq.outbox.body IS 'what is sent, byte by byte; a frame with a key if the claim-check store has the payload';
COMMENT ON COLUMN acemq.outbox.type IS 'x-acemq-type; null: the routing key';
COMMENT ON COLUMN acemq.outbox.origin IS 'x-acemq-origin; null: no header';
COMMENT ON COLUMN acemq.outbox.correlation_id IS 'x-acemq-correlation and property correlation-id; null: the message id, in the header only';
COMMENT ON COLUMN acemq.outbox.causation_id IS 'x-acemq-causation: the message that caused this one';
COMMENT ON COLUMN acemq.outbox.reply_to IS 'property reply-to and acemq-reply-to; of a hop, the queue of the step that sent it';
COMMENT ON COLUMN acemq.outbox.ordering_key IS 'rows with the same one leave strictly one after the other; null: the lane is that of the exchange';
COMMENT ON COLUMN acemq.outbox.headers IS 'the application''s own headers; the reserved ones are built from the other columns';
COMMENT ON COLUMN acemq.outbox.expiration IS 'milliseconds, as the AMQP property';
COMMENT ON COLUMN acemq.outbox.priority IS 'property priority; null: none';
COMMENT ON COLUMN acemq.outbox.not_before IS 'not sent before this time';
COMMENT ON COLUMN acemq.outbox.ladder_due_at IS 'sent at once, onto the ladder of rung queues, which delivers it at this time';
COMMENT ON COLUMN acemq.outbox.next_attempt_at IS 'after a failed attempt: not tried again before this time';
COMMENT ON COLUMN acemq.outbox.retired_at IS 'when the last allowed attempt failed; waits for outbox_release or outbox_discard';
COMMENT ON COLUMN acemq.outbox.published_at IS 'when the broker confirmed it; the row is kept for acemq.outbox_retention';
COMMENT ON COLUMN acemq.outbox.leased_until IS 'a relay outside the server holds the row until then (outbox_claim)';
COMMENT ON COLUMN acemq.outbox.leased_by IS 'the name that the relay outside the server gave';
COMMENT ON COLUMN acemq.outbox.last_error IS 'what the broker said at the last failed attempt';
COMMENT ON COLUMN acemq.outbox.properties IS 'encoded AMQP properties, sent unchanged: of outbox_add_raw, or of a consumer''s retry, dead letter, reply or hop';
COMMENT ON COLUMN acemq.outbox.mandatory IS 'false: the message counts as published even if no queue takes it; true: it was added by outbox_add_raw; null: any other';
COMMENT ON TABLE acemq.identity IS 'the server and database that may relay from here; a foreign row means a restored copy';
COMMENT ON COLUMN acemq.identity.system_identifier IS 'of the server, as pg_control_system() shows it';
COMMENT ON COLUMN acemq.identity.database IS 'oid of the database';
COMMENT ON COLUMN acemq.identity.paused IS 'relay_pause() was called; relay_resume() ends it';
CREATE TYPE acemq._check AS (name text, ok boolean, detail text, hint text);
COMMENT ON TYPE acemq._check IS 'internal: a row of acemq.doctor()';
COMMENT ON TABLE acemq.idempotency IS 'keys that somebody works on (CLAIMED) and keys whose work is done (CONFIRMED)';
COMMENT ON COLUMN acemq.idempotency.message_id IS 'the key; compared by bytes';
COMMENT ON COLUMN acemq.idempotency.state IS 'CLAIMED or CONFIRMED';
COMMENT ON COLUMN acemq.idempotency.claimed_by IS 'the owner of the claim; null once confirmed';
COMMENT ON COLUMN acemq.idempotency.recorded_at IS 'when it was claimed, or confirmed';
COMMENT ON COLUMN acemq.idempotency.expires_at IS 'the end of the lease while CLAIMED, of the retention once CONFIRMED';
COMMENT ON TYPE acemq.claim IS 'what idempotency_claim() answers: do the work, it is done, somebody is at it';
COMMENT ON TABLE acemq.schema_registry IS 'definitions by id; a row never changes';
COMMENT ON COLUMN acemq.schema_registry.id IS 'what a message carries; never given out twice';
COMMENT ON COLUMN acemq.schema_registry.subject IS 'what the definition is of; compared by bytes';
COMMENT ON COLUMN acemq.schema_registry.schema_version IS 'counted from 1 within the subject';
COMMENT ON COLUMN acemq.schema_registry.format IS 'free text, for example avro, protobuf, json-schema; only avro is interpreted';
COMMENT ON COLUMN acemq.schema_registry.definition IS 'exactly as it was registered';
COMMENT ON COLUMN acemq.schema_registry.fingerprint IS 'SHA-256 of the definition''s bytes in UTF-8, lower-case hexadecimal';
COMMENT ON COLUMN acemq.schema_registry.registered_at IS 'when it was registered, or what schema_import() was told';
COMMENT ON TABLE acemq.schema_registry_seq IS 'the counter of schema_registry.id: one row, never set back';
COMMENT ON COLUMN acemq.schema_registry_seq.only_row IS 'always 1';
COMMENT ON COLUMN acemq.schema_registry_seq.last_id IS 'the last id that was given out';
CREATE TABLE acemq.schema_compatibility (
    subject varchar(255) COLLATE "C" PRIMARY KEY,
    level   text NOT NULL CHECK (level IN ('none', 'backward', 'forward', 'full',
                                           'backward_transitive', 'forward_transitive', 'full_transitive'))
);
SELECT pg_catalog.pg_extension_config_dump('acemq.schema_compatibility', '');
COMMENT ON TABLE acemq.schema_compatibility IS 'compatibility levels; a subject without a row has the level none';
COMMENT ON COLUMN acemq.schema_compatibility.subject IS 'a subject of the registry, which need not have a version yet';
COMMENT ON COLUMN acemq.schema_compatibility.level IS 'what schema_register() requires of a new definition';
CREATE OR REPLACE FUNCTION acemq._schema_registry_changed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER schema_registry_changed AFTER INSERT OR UPDATE OR DELETE ON acemq.schema_registry
    FOR EACH ROW EXECUTE FUNCTION acemq._schema_registry_changed();
ALTER TABLE acemq.schema_registry ENABLE ALWAYS TRIGGER schema_registry_changed;
ALTER TABLE acemq.claim_check ALTER payload DROP NOT NULL;
COMMENT ON TABLE acemq.claim_check IS 'payloads that messages refer to; removed by claim_check_delete() and claim_check_purge() only';
COMMENT ON COLUMN acemq.claim_check.key IS 'a random UUID, which the body of the message carries';
COMMENT ON COLUMN acemq.claim_check.payload IS 'byte by byte what was put in; null: it is a file in acemq.claim_check_directory';
COMMENT ON COLUMN acemq.claim_check.created_at IS 'when it was stored; claim_check_purge() goes by it';
DROP FUNCTION IF EXISTS acemq._declare_binding(text, text, text, jsonb, boolean);
COMMENT ON TABLE acemq.declaration IS 'exchanges, queues and bindings that the worker declares in the broker';
COMMENT ON COLUMN acemq.declaration.kind IS 'exchange, queue or binding';
COMMENT ON COLUMN acemq.declaration.name IS 'name in the broker; for a binding, derived from its definition';
COMMENT ON COLUMN acemq.declaration.definition IS 'the declared values';
COMMENT ON COLUMN acemq.declaration.revision IS 'changes with the definition';
COMMENT ON TABLE acemq.declaration_result IS 'the broker''s answers to declarations since the last connect';
COMMENT ON COLUMN acemq.declaration_result.revision IS 'of the declaration';
COMMENT ON COLUMN acemq.declaration_result.error IS 'why it was refused; null: it was applied';
COMMENT ON TRIGGER declaration_changed ON acemq.declaration IS 'keeps the relay behind the declarations';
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
COMMENT ON TYPE acemq.ack IS 'a handler''s decision; made by accept(), retry(), reject() and park()';
COMMENT ON COLUMN acemq.ack.kind IS 'accept, retry, reject or park';
COMMENT ON COLUMN acemq.ack.reason IS 'why the message was not accepted';
ALTER TABLE acemq.consumer ADD takes_body boolean NOT NULL DEFAULT false;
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
DROP FUNCTION IF EXISTS acemq._consumer_create, acemq._consumer_alter;
COMMENT ON TABLE acemq.consumer_position IS 'how far each stream reader has got; written in the handler''s transaction';
COMMENT ON COLUMN acemq.consumer_position.consumer IS 'the id in acemq.consumer';
COMMENT ON COLUMN acemq.consumer_position.epoch IS 'changed by a seek, so that messages read before it cannot commit';
COMMENT ON COLUMN acemq.consumer_position.handled IS 'the offset of the last message handled; null: none yet';
COMMENT ON COLUMN acemq.consumer_position.fingerprint IS
    'a hash of that message, or of the first one until it is handled, to notice a stream that was replaced';
COMMENT ON COLUMN acemq.consumer_position.start IS
    'where to begin while nothing is handled: first, last, next, an offset, or @ and seconds since 1970';
COMMENT ON COLUMN acemq.consumer_position.error IS 'the failure at which the reader has stopped; null: none';
COMMENT ON TRIGGER stream_reader ON acemq.consumer IS
    'checks stream_offset, lets a resumed reader try again, and removes the position of a dropped one';
COMMENT ON TRIGGER wake_receiver ON acemq.consumer IS 'makes a change take effect at commit';
COMMENT ON TRIGGER wake_receiver ON acemq.consumer_position IS 'makes a seek take effect at commit';
ALTER TABLE acemq.saga_run ADD sent_at timestamptz NOT NULL DEFAULT now(), ADD uncallable_since timestamptz;
COMMENT ON TABLE acemq.saga IS 'saga definitions; new runs use the highest version';
COMMENT ON COLUMN acemq.saga.name IS 'the name of the saga';
COMMENT ON COLUMN acemq.saga.version IS 'grows with each change of the steps';
COMMENT ON COLUMN acemq.saga.steps IS 'the steps, with qualified function names and defaults filled in';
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
COMMENT ON COLUMN acemq.saga_run.sent_at IS 'when the message for the current attempt was due to be sent';
COMMENT ON COLUMN acemq.saga_run.uncallable_since IS 'when the current function was first found missing or not permitted';
DROP FUNCTION IF EXISTS acemq._saga_set_timeout, acemq._saga_order_call, acemq._saga_advance, acemq._saga_succeeded,
    acemq._saga_begin_step, acemq._saga_message_failed;
COMMENT ON TRIGGER keep_for_saga ON acemq.consumer IS 'a saga depends on its consumer';
COMMENT ON TRIGGER adopt_sagas ON acemq.identity IS 'fires in relay_resume()';
DROP TRIGGER guard ON acemq.consumer;
DROP TRIGGER guard ON acemq.saga;
DO $$
DECLARE
    guarded name;
BEGIN
    FOREACH guarded IN ARRAY '{consumer,consumer_position,saga,saga_run}'::name[] LOOP
        EXECUTE pg_catalog.format($ddl$
            CREATE TRIGGER guard BEFORE INSERT OR UPDATE OR DELETE OR TRUNCATE ON acemq.%1$I
                FOR EACH STATEMENT EXECUTE FUNCTION acemq._consumer_guard();
            CREATE TRIGGER guard_rows AFTER INSERT OR UPDATE OR DELETE ON acemq.%1$I
                FOR EACH ROW EXECUTE FUNCTION acemq._consumer_guard();
            ALTER TABLE acemq.%1$I ENABLE ALWAYS TRIGGER guard, ENABLE REPLICA TRIGGER guard_rows;
            COMMENT ON TRIGGER guard ON acemq.%1$I IS 'lets only superusers write the table directly';
            COMMENT ON TRIGGER guard_rows ON acemq.%1$I IS 'the same for logical replication, which fires only row triggers'
        $ddl$, guarded);
    END LOOP;
END
$$;
