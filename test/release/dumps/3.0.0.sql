SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE EXTENSION IF NOT EXISTS acemq WITH SCHEMA pg_catalog;
COMMENT ON EXTENSION acemq IS 'transactional messaging with RabbitMQ: outbox, idempotency store, schema registry, consumers, sagas';
CREATE FUNCTION public.note(m acemq.message) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF m.payload = '"retried"' AND EXISTS (SELECT FROM outage) THEN
        RAISE 'not now';
    END IF;
    INSERT INTO effects VALUES (m.queue, m.payload, m.attempt);
END $$;
ALTER FUNCTION public.note(m acemq.message) OWNER TO postgres;
CREATE FUNCTION public.pay(data jsonb) RETURNS jsonb
    LANGUAGE sql
    AS $$ SELECT '{"paid": true}'::jsonb $$;
ALTER FUNCTION public.pay(data jsonb) OWNER TO postgres;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.orders (
    id integer NOT NULL
);
ALTER TABLE public.orders OWNER TO postgres;
CREATE FUNCTION public.place_order(id integer) RETURNS text
    LANGUAGE sql
    BEGIN ATOMIC
 INSERT INTO public.orders (id)
   VALUES (place_order.id);
 SELECT acemq.outbox_add('orders'::text, 'order.placed'::text, jsonb_build_object('id', id), message_id => ('order-'::text || id)) AS outbox_add;
END;
ALTER FUNCTION public.place_order(id integer) OWNER TO postgres;
CREATE FUNCTION public.refund(data jsonb) RETURNS void
    LANGUAGE sql
    AS $$ INSERT INTO refunds VALUES (data) $$;
ALTER FUNCTION public.refund(data jsonb) OWNER TO postgres;
CREATE FUNCTION public.reserve(data jsonb) RETURNS void
    LANGUAGE sql
    AS $$ INSERT INTO effects VALUES ('reserve', data) $$;
ALTER FUNCTION public.reserve(data jsonb) OWNER TO postgres;
CREATE FUNCTION public.ship(data jsonb) RETURNS void
    LANGUAGE sql
    AS $$ INSERT INTO effects VALUES ('ship', data) $$;
ALTER FUNCTION public.ship(data jsonb) OWNER TO postgres;
CREATE FUNCTION public.take_back(m acemq.message) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF m.payload = '"damaged"' THEN
        RAISE 'cannot be taken back';
    END IF;
    INSERT INTO public.returned VALUES (m.payload);
END $$;
ALTER FUNCTION public.take_back(m acemq.message) OWNER TO postgres;
CREATE VIEW public.consumer_health AS
 SELECT consumers.name,
    consumers.queue,
    consumers.handler,
    consumers.concurrency,
    consumers.prefetch,
    consumers.max_attempts,
    consumers.retry_delay,
    consumers.retry_backoff,
    consumers.retry_delay_max,
    consumers.give_up_after,
    consumers.timeout,
    consumers.idempotency_key,
    consumers.idempotency_scope,
    consumers.ordered_by,
    consumers.run_as,
    consumers.log,
    consumers.mode,
    consumers.pipeline,
    consumers.slip_form,
    consumers.stream_offset,
    consumers.on_error,
    consumers.state,
    consumers.problem,
    consumers.in_flight,
    consumers.acked,
    consumers.duplicates,
    consumers.unkeyed,
    consumers.retried,
    consumers.rejected,
    consumers.dead_lettered,
    consumers.parked,
    consumers.skipped,
    consumers.answered,
    consumers.unanswerable,
    consumers.stream_position,
    consumers.last_error,
    consumers.last_error_at,
    consumers.batch_size,
    consumers.moving_from,
    consumers.dead_letters,
    consumers.stop_after
   FROM acemq.consumers;
ALTER TABLE public.consumer_health OWNER TO postgres;
CREATE VIEW public.declared AS
 SELECT topology.kind,
    topology.name,
    topology.definition,
    topology.state,
    topology.error
   FROM acemq.topology;
ALTER TABLE public.declared OWNER TO postgres;
CREATE TABLE public.depots (
    id integer NOT NULL,
    town text
);
ALTER TABLE public.depots OWNER TO postgres;
CREATE TABLE public.shelves (
    id integer NOT NULL,
    depot integer,
    label text
);
ALTER TABLE public.shelves OWNER TO postgres;
CREATE VIEW public.depot_sizes AS
 SELECT depots.id,
    depots.town,
    ( SELECT count(*) AS count
           FROM public.shelves
          WHERE (shelves.depot = depots.id)) AS shelves
   FROM public.depots;
ALTER TABLE public.depot_sizes OWNER TO postgres;
CREATE TABLE public.effects (
    what text,
    payload jsonb,
    attempt integer,
    who name DEFAULT CURRENT_USER
);
ALTER TABLE public.effects OWNER TO postgres;
CREATE VIEW public.findings AS
 SELECT doctor."check",
    doctor.ok,
    doctor.detail,
    doctor.hint
   FROM acemq.doctor() doctor("check", ok, detail, hint);
ALTER TABLE public.findings OWNER TO postgres;
CREATE VIEW public.numbers AS
 SELECT metrics.name,
    metrics.labels,
    metrics.value
   FROM acemq.metrics;
ALTER TABLE public.numbers OWNER TO postgres;
CREATE TABLE public.outage (
    going_on boolean
);
ALTER TABLE public.outage OWNER TO postgres;
CREATE TABLE public.parcels (
    id integer NOT NULL,
    weight integer
);
ALTER TABLE public.parcels OWNER TO postgres;
CREATE TABLE public.refunds (
    data jsonb
);
ALTER TABLE public.refunds OWNER TO postgres;
CREATE VIEW public.relay_health AS
 SELECT status.state,
    status.since,
    status.broker,
    status.pending,
    status.oldest_age,
    status.retired,
    status.in_flight,
    status.published,
    status.failed,
    status.returned,
    status.nacked,
    status.reconnects,
    status.overtaken,
    status.lag_p50,
    status.lag_p95,
    status.lag_p99,
    status.last_error,
    status.last_error_at,
    status.pending_approximate,
    status.resent,
    status.skipped_turns,
    status.held_by,
    status.worker_pid,
    status.ladder_scheduled,
    status.ladder_delivered,
    status.ladder_hops,
    status.ladder_malformed,
    status.scheduler,
    status.scheduler_since,
    status.scheduler_problem
   FROM acemq.status;
ALTER TABLE public.relay_health OWNER TO postgres;
CREATE TABLE public.returned (
    payload jsonb
);
ALTER TABLE public.returned OWNER TO postgres;
CREATE VIEW public.runs AS
 SELECT sagas.id,
    sagas.name,
    sagas.key,
    sagas.state,
    sagas.step,
    sagas.data,
    sagas.completed,
    sagas.failed_at,
    sagas.failure,
    sagas.unresolved,
    sagas.started_at,
    sagas.finished_at,
    sagas.compensation_errors,
    sagas.waits_for,
    sagas.waits_until,
    sagas.problem,
    sagas.version
   FROM acemq.sagas;
ALTER TABLE public.runs OWNER TO postgres;
CREATE VIEW public.stuck AS
 SELECT outbox_retired.id,
    outbox_retired.message_id,
    outbox_retired.exchange,
    outbox_retired.routing_key,
    outbox_retired.ordering_key,
    outbox_retired.type,
    outbox_retired.created_at,
    outbox_retired.not_before,
    outbox_retired.attempts,
    outbox_retired.next_attempt_at,
    outbox_retired.last_error,
    outbox_retired.body_size,
    outbox_retired.retired_at,
    outbox_retired.ladder_due_at
   FROM acemq.outbox_retired;
ALTER TABLE public.stuck OWNER TO postgres;
CREATE VIEW public.waiting AS
 SELECT outbox_pending.id,
    outbox_pending.message_id,
    outbox_pending.exchange,
    outbox_pending.routing_key,
    outbox_pending.ordering_key,
    outbox_pending.type,
    outbox_pending.created_at,
    outbox_pending.not_before,
    outbox_pending.attempts,
    outbox_pending.next_attempt_at,
    outbox_pending.last_error,
    outbox_pending.body_size,
    outbox_pending.leased_until,
    outbox_pending.leased_by,
    outbox_pending.ladder_due_at
   FROM acemq.outbox_pending;
ALTER TABLE public.waiting OWNER TO postgres;
COPY acemq.claim_check (key, payload, created_at) FROM stdin;
6310eafd-b5c9-4709-9e05-96b5ea5a4fd4	\\x01020304	2027-01-09 15:31:22.837004+00
\.
COPY acemq.consumer (name, id, queue, handler, takes_message, run_as, paused, concurrency, prefetch, max_attempts, retry_delay, retry_backoff, retry_delay_max, give_up_after, timeout, idempotency_key, idempotency_scope, ordered_by, log, mode, pipeline, slip_form, stream_offset, on_error, takes_body, batch_size, deploy, moving_from, dead_letters, stop_after, stopped, skips, drain_failures, shared_calls) FROM stdin;
state:depots:depot:1	451256c6-e2a6-4ba2-9865-6c8eeaed5b2b	acemq.state.depots:depot:1.6b4252c51cb2c7c3-16394	acemq._state_handle	t	postgres	f	1	1000	10	00:00:01	2	00:05:00	\N	00:05:00	none	state:depots:depot:1	\N	f	handle	\N	\N	\N	\N	f	250	\N	\N	table	1	\N	\N	\N	\N
audit	2c39576b-83ba-42dd-b935-baa88e6d106c	audit	public.take_back	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	audit	routing_key	f	handle	\N	\N	\N	hold	f	\N	\N	\N	table	1	\N	\N	\N	\N
returns	3c5f9804-1407-4158-9441-15781d169b27	returns_v2	public.take_back	t	had_consumer	t	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	returns	\N	f	handle	\N	\N	\N	\N	f	\N	returns	{returns_v1}	table	1	\N	\N	\N	\N
billing	41e0f378-c055-4bb7-9587-9595e1b2e9da	billing	public.note	t	had_consumer	f	1	100	3	00:01:00	2	00:05:00	\N	00:00:30	id	billing	\N	f	handle	\N	\N	\N	\N	f	\N	\N	\N	queue	1	\N	\N	\N	\N
ledger	ec3dd6ad-e6a8-4c18-97ae-f2176818f139	ledger	public.note	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	ledger	\N	f	handle	\N	\N	first	stop	f	\N	\N	\N	queue	1	\N	\N	\N	\N
payments	9f5eeff1-4300-46e8-b788-fec89e48a19a	payments	public.pay	f	had_consumer	t	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	payments	\N	f	serve	\N	\N	\N	\N	f	\N	\N	\N	queue	1	\N	\N	\N	\N
saga:refund	53bf4ac1-c09d-4aac-a4cb-394b23d95e69	acemq.saga.refund.6b4252c51cb2c7c3-16394	acemq._saga_handle	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	none	saga:refund	\N	f	saga	\N	\N	\N	\N	f	\N	\N	\N	queue	1	\N	\N	\N	\N
saga:checkout	8078cd33-edf2-4521-8cf6-b3f856600827	acemq.saga.checkout.6b4252c51cb2c7c3-16394	acemq._saga_handle	t	had_consumer	t	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	none	saga:checkout	\N	f	saga	\N	\N	\N	\N	f	\N	\N	\N	queue	1	\N	\N	\N	\N
weighing	2e7e2753-a027-4841-8176-899ec7c9056a	weighing	public.take_back	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	weighing	\N	f	handle	\N	\N	\N	\N	f	\N	weighing	\N	queue	1	\N	\N	\N	\N
\.
COPY acemq.consumer_position (consumer, epoch, handled, fingerprint, start, error, failed_message_id) FROM stdin;
ec3dd6ad-e6a8-4c18-97ae-f2176818f139	793	1	-6039678330854372106	0	\N	\N
\.
COPY acemq.dead_letter (id, failed_at, attempts, consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, type, error, error_code, error_context, key, claim, headers, payload, properties, body, claimed_body, lane, lane_rule, ordering_key, due_at, received_at, expires_at, exchange, routing_key, taken_until, key_scope, key_selector) FROM stdin;
1	2027-01-09 15:31:20.382134+00	1	3c5f9804-1407-4158-9441-15781d169b27	returns	had_consumer	returns_v1	dead_lettered	damaged	order-1	returns_v1	exhausted 1 attempt: cannot be taken back	P0001	take_back line 4	returns:damaged	\N	{}	"damaged"	\\xb480106170706c69636174696f6e2f6a736f6e0000013f0f782d6163656d712d617474656d70744900000001136163656d712d7265706c617965642d66726f6d53000000126163656d712e646561645f6c657474657273126163656d712d7265706c61792d636f756e7449000000010a782d6163656d712d6964530000000764616d616765640c782d6163656d712d74797065530000000a72657475726e735f76310f782d6163656d712d76657273696f6e490000000113782d6163656d712d636f7272656c6174696f6e53000000076f726465722d3112782d6163656d712d66697273742d7365656e6c000001a2fb135cff0e782d6163656d712d6f726967696e530000000473686f7019782d6163656d712d6f726967696e616c2d65786368616e676553000000001c782d6163656d712d6f726967696e616c2d726f7574696e672d6b6579530000000a72657475726e735f763102076f726465722d310764616d61676564	\\x2264616d6167656422	\N	\N	0	\N	\N	\N	\N	\N	\N	\N	returns	id
\.
COPY acemq.declaration (kind, name, definition, revision, changed_in, deploy) FROM stdin;
queue	audit	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "audit.dlq"}, "dead_letter": true}	16a2fd9a-bdc5-4221-8cbe-113925fcdb0f	741	queues
queue	returns_v1	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "returns_v1.dlq"}, "dead_letter": true}	27b12b63-2ba3-414f-b6f6-852aef8e24e2	741	queues
queue	returns_v2	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "returns_v2.dlq"}, "dead_letter": true}	ef87f26f-8103-4fc0-9704-9c6bbd15ac61	741	queues
queue	archive	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "archive.dlq"}, "dead_letter": true}	3349af1b-df7e-421d-8e29-76c36c333286	746	shared queue
queue	acemq.state.depots:depot:1.6b4252c51cb2c7c3-16394	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 1000000, "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "acemq.state.depots:depot:1.6b4252c51cb2c7c3-16394.dlq"}, "dead_letter": true}	d146cd36-ed5a-474a-bca8-f3ae1f9687cc	753	\N
exchange	invoices	{"type": "topic", "arguments": {}, "unroutable": "drop"}	0006ba5e-868d-427b-9155-90a9d69995ba	790	\N
queue	billing	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "billing.dlq"}, "dead_letter": true}	7634a082-97b1-4b2e-8fd2-c34eb7b1d345	790	\N
binding	invoices -> billing (invoice.*)	{"bound": true, "queue": "billing", "exchange": "invoices", "arguments": {}, "routing_key": "invoice.*"}	5501209f-04cb-47c9-8401-3405cc0d6805	790	\N
queue	payments	{"type": "classic", "arguments": {"x-queue-type": "classic", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "payments.dlq"}, "dead_letter": true}	3becb68f-1e7f-4594-ac36-9ed1b516be96	790	\N
queue	ledger	{"type": "stream", "arguments": {"x-max-age": "30D", "x-queue-type": "stream"}}	79ee4caa-c159-4e77-8048-00f185744a5d	790	\N
queue	acemq.saga.checkout.6b4252c51cb2c7c3-16394	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 1000000, "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "acemq.saga.checkout.6b4252c51cb2c7c3-16394.dlq"}, "dead_letter": true}	ee31702f-9bcc-47ca-97cd-0c8baa448edb	795	\N
queue	acemq.saga.refund.6b4252c51cb2c7c3-16394	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 1000000, "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "acemq.saga.refund.6b4252c51cb2c7c3-16394.dlq"}, "dead_letter": true}	0e2de5e1-3868-4b44-9af3-5f8637ad218d	813	\N
exchange	archive	{"type": "topic", "arguments": {}, "unroutable": "retry"}	126529fe-3055-4f49-9503-e977ff03eeb5	826	\N
binding	invoices => archive (#)	{"bound": true, "exchange": "invoices", "arguments": {}, "destination": "archive", "routing_key": "#"}	91a3d612-1ce2-4cbe-b524-26c058129db5	826	\N
binding	scales -> weighing (weighed)	{"bound": true, "queue": "weighing", "exchange": "scales", "arguments": {}, "routing_key": "weighed"}	f80dd967-a054-4d3e-b617-e378d0f5fa53	854	weighing
exchange	scales	{"type": "topic", "arguments": {}, "unroutable": "retry"}	5a88fd45-3712-4e06-aefa-620dce3d0c72	854	weighing
queue	weighing	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "weighing.dlq"}, "dead_letter": true}	fdcd0d85-051d-42bd-b1e4-a53f392a30d6	854	weighing
binding	scales -> weighing (weighed.v2)	{"bound": true, "queue": "weighing", "exchange": "scales", "arguments": {}, "routing_key": "weighed.v2"}	7d3bca3a-0d6d-4aa8-82c0-def32204b4c4	856	weighing
\.
COPY acemq.deploy_claim (kind, name, deploy, definition, taken_at, has_lapsed) FROM stdin;
queue	archive	archive queue	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "archive.dlq"}, "dead_letter": true}	2027-01-09 15:31:19.918607+00	f
\.
COPY acemq.deploy_schema (subject, deploy, version, is_named, checked_up_to) FROM stdin;
parcel.weighed	schemas	1	t	\N
weighed.v2	weighing	1	f	\N
\.
COPY acemq.deploy_version (name, version, kept_sagas) FROM stdin;
queues	2	{}
\.
COPY acemq.former_consumer (id, removed_at, has_successor, name, run_as, consumer, stream_state, saga_name, saga_versions) FROM stdin;
9e4301d4-1d78-48cc-b407-cca3674cbc2a	2027-01-09 15:31:20.498176+00	f	archive	had_consumer	{"id": "5fed1469-80dd-45f3-9134-e7807fd1f0d7", "log": false, "mode": "handle", "name": "archive", "queue": "archive", "skips": null, "deploy": "archive", "paused": true, "run_as": "had_consumer", "handler": "public.take_back", "stopped": null, "timeout": "00:00:30", "on_error": null, "pipeline": null, "prefetch": 100, "slip_form": null, "batch_size": null, "ordered_by": null, "stop_after": 1, "takes_body": false, "concurrency": 1, "moving_from": null, "retry_delay": "00:00:01", "dead_letters": "queue", "max_attempts": 1, "shared_calls": null, "give_up_after": null, "retry_backoff": 2, "stream_offset": null, "takes_message": true, "drain_failures": null, "idempotency_key": "id", "retry_delay_max": "00:05:00", "idempotency_scope": "archive"}	\N	\N	\N
\.
COPY acemq.former_queue (name, definition, since, by_deploy, last_consumer) FROM stdin;
obsolete	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "obsolete.dlq"}, "dead_letter": true}	2027-01-09 15:31:19.856331+00	t	\N
\.
COPY acemq.idempotency (message_id, state, claimed_by, recorded_at, expires_at) FROM stdin;
audit:audited	CONFIRMED	type:audit	2027-01-09 15:31:20.369689+00	2097-01-10 15:31:20.369689+00
billing:handled	CONFIRMED	type:invoice.due	2027-01-09 15:31:21.549182+00	2097-01-10 15:31:21.549182+00
ledger:entry-1	CONFIRMED	type:ledger	2027-01-09 15:31:21.625253+00	2097-01-10 15:31:21.625253+00
ledger:entry-2	CONFIRMED	type:ledger	2027-01-09 15:31:21.629279+00	2097-01-10 15:31:21.629279+00
claimed	CLAIMED	me	2027-01-09 15:31:22.856715+00	2096-01-07 15:31:22.856715+00
confirmed	CONFIRMED	\N	2027-01-09 15:31:22.866158+00	2096-01-07 15:31:22.866158+00
\.
COPY acemq.idempotency_result (message_id, recorded_at, request_hash, owner, result) FROM stdin;
confirmed	2027-01-09 15:31:22.866158+00	\\x1f58b9145b24d108d7ac38887338b3ea3229833b9c1e418250343f907bfd1047	\N	answer
\.
COPY acemq.identity (system_identifier, database, paused) FROM stdin;
7728830917064705987	16394	f
\.
COPY acemq.outbox (id, created_at, attempts, version, persistent, caller_id, message_id, exchange, routing_key, content_type, body, headers, type, origin, correlation_id, causation_id, reply_to, ordering_key, expiration, priority, not_before, ladder_due_at, next_attempt_at, retired_at, published_at, leased_until, leased_by, last_error, properties, mandatory) FROM stdin;
13	2027-01-09 15:31:21.55722+00	0	1	t	f	retried		billing		\\x227265747269656422	\N	\N	\N	\N	\N	\N	\N	\N	\N	2027-01-09 15:32:14.264034+00	\N	\N	\N	\N	\N	\N	\N	\\xb080106170706c69636174696f6e2f6a736f6e000001060a782d6163656d712d69645300000007726574726965640c782d6163656d712d74797065530000000b696e766f6963652e6475650f782d6163656d712d76657273696f6e490000000113782d6163656d712d636f7272656c6174696f6e53000000077265747269656412782d6163656d712d66697273742d7365656e6c000001a2fb1362840e782d6163656d712d6f726967696e530000000473686f700f782d6163656d712d617474656d7074490000000219782d6163656d712d6f726967696e616c2d65786368616e67655300000008696e766f696365731c782d6163656d712d6f726967696e616c2d726f7574696e672d6b6579530000000b696e766f6963652e647565020772657472696564	\N
15	2027-01-09 15:31:21.58142+00	0	1	t	t	01a2fb13-628e-7743-ad7c-c37a1e6c85c9:2:1		acemq.saga.checkout.6b4252c51cb2c7c3-16394	application/json	\\x31	\N	acemq.saga.timeout	shop	01a2fb13-628e-7743-ad7c-c37a1e6c85c9:2	1315c7a3-510c-44ce-abf3-b78cf8d59c42	\N	\N	\N	\N	2027-01-29 15:31:21.581418+00	\N	\N	\N	\N	\N	\N	\N	\N	\N
18	2027-01-09 15:31:22.167106+00	0	1	t	f	fa434e06-4d63-46ad-ac16-9893a1a3c294	archive	raw		\\x00ff	\N	\N	\N	\N	\N	\N	\N	\N	\N	2100-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\\x908009696d6167652f706e67022466613433346530362d346436332d343661642d616331362d393839336131613363323934	t
19	2027-01-09 15:31:22.560601+00	1	1	t	t	retired	orders	order.lost	application/json	\\x227265746972656422	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	2027-01-09 15:31:22.598169+00	\N	\N	\N	channel closed by the broker: NOT_FOUND - no exchange 'orders' in vhost 'v1'	\N	\N
20	2027-01-09 15:31:22.815862+00	0	1	t	t	order-1	orders	order.placed	application/json	\\x7b226964223a20317d	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
21	2027-01-09 15:31:22.831139+00	0	2	t	t	all-options	orders	order.scanned	image/png	\\x00ff	{"items": 3, "tenant": "Zürich"}	Scan	shop	c	order-1	answers	k	3600000	5	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
22	2027-01-09 15:31:22.837457+00	0	1	t	t	checked	orders	order.large	application/octet-stream	\\xac010136333130656166642d623563392d343730392d396530352d393662356561356134666434	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
23	2027-01-09 15:31:22.844399+00	0	1	t	t	due	orders	order.due	application/json	\\x2264756522	\N	\N	shop	\N	\N	\N	\N	\N	\N	2020-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\N	\N
24	2027-01-09 15:31:22.849143+00	0	1	t	t	ladder	orders	order.due	application/json	\\x226c616464657222	\N	ScheduledMessage	shop	\N	\N	\N	\N	\N	\N	\N	2020-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\N
25	2027-01-09 15:31:22.852723+00	0	1	t	t	later	orders	order.due	application/json	\\x226c6174657222	\N	\N	shop	\N	\N	\N	\N	\N	\N	2100-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\N	\N
\.
COPY acemq.reply_queue (subject, queue, id) FROM stdin;
parcel.weighed	audit	48e78a7e-4c59-451e-9813-f079f111229f
\.
COPY acemq.saga (name, version, steps) FROM stdin;
checkout	1	[{"name": "reserve", "action": "public.reserve", "attempts": 1, "timeout_ms": 30000}, {"name": "pay", "action": {"routing_key": "payments"}, "attempts": 3, "timeout_ms": 1728000000}, {"name": "ship", "action": "public.ship", "attempts": 1, "timeout_ms": 30000}]
refund	1	[{"name": "refund", "action": "public.refund", "attempts": 1, "timeout_ms": 30000}]
\.
COPY acemq.saga_run (id, started_at, finished_at, version, step_index, attempt, request, in_doubt, name, key, state, data, completed, failed_at, failure, to_compensate, unresolved, compensation_errors, sent_at, uncallable_since, waits_until, signals, problem, retry_at, correlation_id, unanswered, last_request) FROM stdin;
01a2fb13-628e-7743-ad7c-c37a1e6c85c9	2027-01-09 15:31:21.356049+00	\N	1	1	1	2	f	checkout	at-pay	running	{"order": 1}	{reserve}	\N	\N	\N	{}	\N	2027-01-09 15:31:21.568917+00	\N	\N	\N	\N	\N	\N	\N	\N
01a2fb13-63ee-7930-a1a8-4b6293214881	2027-01-09 15:31:21.709854+00	\N	1	0	1	2	f	refund	stalled	running	{"order": 3}	{}	\N	\N	\N	{}	\N	2027-01-09 15:31:21.709854+00	2027-01-09 15:31:22.009821+00	\N	\N	permission denied for table refunds	2027-01-09 15:31:23.013869+00	\N	\N	\N
01a2fb13-6594-7043-9a88-e16fb32940b2	2027-01-09 15:31:22.13185+00	\N	1	0	1	1	f	checkout	at-reserve	running	{"order": 2}	{}	\N	\N	\N	{}	\N	2027-01-09 15:31:22.13185+00	\N	\N	\N	\N	\N	\N	\N	\N
\.
COPY acemq.schema_compatibility (subject, level) FROM stdin;
invoice	backward
\.
COPY acemq.schema_guard (subject, consumer, readable, routes, is_active) FROM stdin;
weighed.v2	2e7e2753-a027-4841-8176-899ec7c9056a	0	\N	t
\.
COPY acemq.schema_registry (id, subject, schema_version, format, definition, fingerprint, registered_at) FROM stdin;
1	order	1	avro	"int"	3f2b87a9fe7cc9b13835598c3981cd45e3e355309e5090aa0933d7becb6fba45	2027-01-09 15:31:22.873273+00
2	order	2	avro	"long"	c32c497df6730c97fa07362aa5023f37d49a027ec452360778114cf427965add	2027-01-09 15:31:22.888454+00
3	parcel.weighed	1	json-schema	{"properties": {"grams": {"type": "integer"}, "tags": {"uniqueItems": true}}}	a07a273fab5e6b72eccc602813e34215f762b12482f744410fae6b880656cdcf	2027-01-09 15:31:22.930055+00
4	weighed.v2	1	json-schema	{"required": ["kilos"]}	8dce06ac973626df79928e47b487f851b51290a9023caa6dc26bec74426671ee	2027-01-09 15:31:23.613751+00
\.
COPY acemq.schema_registry_seq (only_row, last_id) FROM stdin;
1	4
\.
COPY acemq.schema_validator (subject, version, fingerprint, path) FROM stdin;
parcel.weighed	1	a07a273fab5e6b72eccc602813e34215f762b12482f744410fae6b880656cdcf	strict $?(@.type() != "object" || ((exists (@."tags")) is unknown || exists (@."tags"?(@.type() != "array" || ($"doubt" == true || exists (@?(@.size() <= 1 || !(@[0] == @[1 to last]) && (@.size() <= 2 || !(@[1] == @[2 to last]) && (@.size() <= 3 || !(@[2] == @[3 to last]) && (@.size() <= 4 || !(@[3] == @[4 to last]) && (@.size() <= 5 || !(@[4] == @[5 to last]) && (@.size() <= 6 || !(@[5] == @[6 to last]) && (@.size() <= 7 || !(@[6] == @[7 to last]) && (@.size() <= 8 || !(@[7] == @[8 to last]) && (@.size() <= 9 || !(@[8] == @[9 to last]) && (@.size() <= 10 || !(@[9] == @[10 to last]) && (@.size() <= 11 || !(@[10] == @[11 to last]) && (@.size() <= 12 || !(@[11] == @[12 to last]) && (@.size() <= 13 || !(@[12] == @[13 to last]) && (@.size() <= 14 || !(@[13] == @[14 to last]) && (@.size() <= 15 || !(@[14] == @[15 to last]) && @.size() == 16)))))))))))))))))))) && ((exists (@."grams")) is unknown || exists (@."grams"?(@.type() == "number" && @.floor() == @))))
weighed.v2	1		strict $?(@.type() != "object" || !((exists (@."kilos")) is unknown))
\.
COPY acemq.state (name, id, revision, deleted_at, digests, read_in, reads) FROM stdin;
parcel	1	1799508679953739	\N	{"1 public.parcels parcels": "585BFgpeFTnPLp9mkQFvBoJ2Ze9RLVwRrVkkQ0xPNYM="}	752 1799508679.941871	{"18097 1 public.parcels parcels": "18097 2"}
parcel	2	1799508679963265	2027-01-09 15:31:19.96341+00	{"1 public.parcels parcels": "deleted"}	752 1799508679.960737	{"18097 1 public.parcels parcels": "18097 3"}
depot	1	1799508680099039	\N	{"1 public.depot_sizes depots": "38cCG888lLx7dsxPsLK03Ym/D6g7XHYtLneTTeet3c4="}	753 1799508680.096985	\N
depot	2	1799508680100742	\N	{"1 public.depot_sizes depots": "MYk6pByuf4LRMjwd7PjjdDR39lZ5m44zaEgARUQriQI="}	753 1799508680.096985	\N
\.
COPY acemq.state_view (key, exchange, name, version, source, tables, search_path, fingerprint, refreshed_at, replaced) FROM stdin;
depots:depot:1	depots	depot	1	public.depot_sizes	{"public.depots": {"keys": ["id"], "query": "SELECT changed.id", "columns": null}, "public.shelves": {"keys": ["depot"], "query": "SELECT changed.depot", "columns": ["depot"]}}	public, pg_temp	iQow5qHy9jZdQFCxUS7pNL5wZ6K1hnqzGUhBGKu6CrA=	\N	\N
\.
COPY acemq.validator_detail (subject, version, nodes, paths, measured_above, oldest_reader, compared_with) FROM stdin;
parcel.weighed	1	[{"$checks": [], "$release": "3.0.0", "properties": {"tags": 2, "grams": 1}}, {"type": "integer", "$checks": ["type"]}, {"$checks": ["uniqueItems"], "uniqueItems": true}]	{"strict $?(@.type() != \\"object\\" || ((exists (@.\\"tags\\")) is unknown || exists (@.\\"tags\\"?(@.type() != \\"array\\" || ($\\"doubt\\" == true || exists (@?(@.size() <= 1 || !(@[0] == @[1 to last]) && (@.size() <= 2 || !(@[1] == @[2 to last]) && (@.size() <= 3 || !(@[2] == @[3 to last]) && (@.size() <= 4 || !(@[3] == @[4 to last]) && (@.size() <= 5 || !(@[4] == @[5 to last]) && (@.size() <= 6 || !(@[5] == @[6 to last]) && (@.size() <= 7 || !(@[6] == @[7 to last]) && (@.size() <= 8 || !(@[7] == @[8 to last]) && (@.size() <= 9 || !(@[8] == @[9 to last]) && (@.size() <= 10 || !(@[9] == @[10 to last]) && (@.size() <= 11 || !(@[10] == @[11 to last]) && (@.size() <= 12 || !(@[11] == @[12 to last]) && (@.size() <= 13 || !(@[12] == @[13 to last]) && (@.size() <= 14 || !(@[13] == @[14 to last]) && (@.size() <= 15 || !(@[14] == @[15 to last]) && @.size() == 16)))))))))))))))))))) && ((exists (@.\\"grams\\")) is unknown || exists (@.\\"grams\\"?(@.type() == \\"number\\" && @.floor() == @))))","strict $?(@.type() == \\"number\\" && @.floor() == @)","strict $?(@.type() != \\"array\\" || ($\\"doubt\\" == true || exists (@?(@.size() <= 1 || !(@[0] == @[1 to last]) && (@.size() <= 2 || !(@[1] == @[2 to last]) && (@.size() <= 3 || !(@[2] == @[3 to last]) && (@.size() <= 4 || !(@[3] == @[4 to last]) && (@.size() <= 5 || !(@[4] == @[5 to last]) && (@.size() <= 6 || !(@[5] == @[6 to last]) && (@.size() <= 7 || !(@[6] == @[7 to last]) && (@.size() <= 8 || !(@[7] == @[8 to last]) && (@.size() <= 9 || !(@[8] == @[9 to last]) && (@.size() <= 10 || !(@[9] == @[10 to last]) && (@.size() <= 11 || !(@[10] == @[11 to last]) && (@.size() <= 12 || !(@[11] == @[12 to last]) && (@.size() <= 13 || !(@[12] == @[13 to last]) && (@.size() <= 14 || !(@[13] == @[14 to last]) && (@.size() <= 15 || !(@[14] == @[15 to last]) && @.size() == 16))))))))))))))))))"}	\N	\N	{3}
weighed.v2	1	[{"$checks": ["required"], "$release": "3.0.0", "required": ["kilos"]}]	{"strict $?(@.type() != \\"object\\" || !((exists (@.\\"kilos\\")) is unknown))"}	\N	\N	{4}
\.
COPY public.depots (id, town) FROM stdin;
1	Bern
2	Graz
\.
COPY public.effects (what, payload, attempt, who) FROM stdin;
billing	"handled"	1	had_consumer
reserve	{"order": 1}	\N	had_consumer
ledger	1	1	had_consumer
ledger	2	1	had_consumer
\.
COPY public.orders (id) FROM stdin;
1
\.
COPY public.outage (going_on) FROM stdin;
\.
COPY public.parcels (id, weight) FROM stdin;
1	5
\.
COPY public.refunds (data) FROM stdin;
\.
COPY public.returned (payload) FROM stdin;
"audited"
\.
COPY public.shelves (id, depot, label) FROM stdin;
1	1	top
\.
SELECT pg_catalog.setval('acemq.dead_letter_id_seq', 1, true);
SELECT pg_catalog.setval('acemq.outbox_id_seq', 26, true);
ALTER TABLE ONLY public.depots
    ADD CONSTRAINT depots_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.orders
    ADD CONSTRAINT orders_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.parcels
    ADD CONSTRAINT parcels_pkey PRIMARY KEY (id);
ALTER TABLE ONLY public.shelves
    ADD CONSTRAINT shelves_pkey PRIMARY KEY (id);
CREATE TRIGGER acemq_state_ed58edef0eaa_keys AFTER INSERT OR DELETE OR UPDATE ON public.depots FOR EACH ROW EXECUTE FUNCTION acemq._state_keys('depots:depot:1', 'public.depots', '1', 'id');
CREATE TRIGGER acemq_state_ed58edef0eaa_keys AFTER INSERT OR DELETE OR UPDATE ON public.shelves FOR EACH ROW EXECUTE FUNCTION acemq._state_keys('depots:depot:1', 'public.shelves', '1', 'depot', 'depot', 'depot');
CREATE TRIGGER publish AFTER INSERT OR DELETE OR UPDATE ON public.parcels FOR EACH ROW EXECUTE FUNCTION acemq.state_trigger('parcels', 'parcel', 'parcels', 'id');
GRANT USAGE ON SCHEMA acemq TO had_consumer;
GRANT USAGE ON SCHEMA acemq TO had_topology;
GRANT USAGE ON SCHEMA acemq TO had_requester;
GRANT USAGE ON SCHEMA acemq TO had_tester;
GRANT USAGE ON SCHEMA acemq TO had_admin;
GRANT USAGE ON SCHEMA acemq TO had_producer;
GRANT USAGE ON SCHEMA acemq TO had_stores;
GRANT USAGE ON SCHEMA acemq TO had_operator;
GRANT USAGE ON SCHEMA acemq TO had_tables;
GRANT USAGE ON SCHEMA acemq TO had_backup;
GRANT SELECT ON TABLE acemq.consumer TO had_admin;
GRANT SELECT ON TABLE acemq.consumer TO had_backup;
GRANT ALL ON FUNCTION acemq._consume_admit(id uuid, generation bigint, keys text[], types text[], messages acemq.message[], payloads bytea[], checks bytea[], subjects bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_admit(id uuid, generation bigint, keys text[], types text[], messages acemq.message[], payloads bytea[], checks bytea[], subjects bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_claim(key text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_claim(key text) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_copy(uuid, text, text, bytea, bytea, bigint, text, acemq.message, bytea, text, text, text, text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_copy(uuid, text, text, bytea, bytea, bigint, text, acemq.message, bytea, text, text, text, text) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_copy(id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text, place text, m acemq.message, payload bytea, error text, error_code text, error_context text, key text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_copy(id uuid, kind text, message_id text, properties bytea, body bytea, delay_us bigint, reply_to text, place text, m acemq.message, payload bytea, error text, error_code text, error_context text, key text) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_definitions(process text, lease interval, action text, endpoints boolean) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_definitions(process text, lease interval, action text, endpoints boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_field(bytes bytea, path text[]) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_field(bytes bytea, path text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_flush() TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_flush() TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_held_read(consumer uuid, request text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_held_read(consumer uuid, request text) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_held_write(id uuid, request text, bytes bytea) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_held_write(id uuid, request text, bytes bytea) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_prefetch(id uuid, generation bigint, most_requeued bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_prefetch(id uuid, generation bigint, most_requeued bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_record(id uuid, keys text[], types text[], retention interval) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_record(id uuid, keys text[], types text[], retention interval) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_renew_reports(process text, handlers integer, endpoints boolean) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_renew_reports(process text, handlers integer, endpoints boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_report(process text, handlers integer, consumers json) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_report(process text, handlers integer, consumers json) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_report(process text, handlers integer, consumers json) TO had_operator;
GRANT ALL ON FUNCTION acemq._consume_stop(id uuid, generation bigint, stop text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_stop(id uuid, generation bigint, stop text) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_use_skip(id uuid, message text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_use_skip(id uuid, message text) TO had_admin;
GRANT ALL ON FUNCTION acemq._consume_version(process text, lease interval, action text, endpoints boolean) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consume_version(process text, lease interval, action text, endpoints boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consumer_move(id uuid, generation bigint, finish boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._consumer_stats() TO had_consumer;
GRANT ALL ON FUNCTION acemq._consumer_stats() TO had_admin;
GRANT ALL ON FUNCTION acemq._consumer_stats() TO had_operator;
GRANT SELECT ON TABLE acemq.dead_letter TO had_admin;
GRANT SELECT ON TABLE acemq.dead_letter TO had_backup;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry TO had_admin;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry TO had_tables;
GRANT SELECT ON TABLE acemq.schema_registry TO had_backup;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_operator;
GRANT ALL ON FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._dead_letter_retry(caller acemq._caller, id bigint, payload jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._deploy_finish(kept jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._deploy_finish(kept jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq._deploy_finish(kept jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._deploy_leftovers() TO had_consumer;
GRANT ALL ON FUNCTION acemq._deploy_leftovers() TO had_topology;
GRANT ALL ON FUNCTION acemq._deploy_leftovers() TO had_admin;
GRANT ALL ON FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) TO had_consumer;
GRANT ALL ON FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) TO had_admin;
GRANT ALL ON FUNCTION acemq._former_consumer_drop(caller acemq._caller, id uuid) TO had_operator;
GRANT SELECT ON TABLE acemq.former_consumer TO had_admin;
GRANT SELECT ON TABLE acemq.former_consumer TO had_backup;
GRANT SELECT ON TABLE acemq.consumer_position TO had_admin;
GRANT SELECT ON TABLE acemq.consumer_position TO had_backup;
GRANT ALL ON FUNCTION acemq._metrics() TO had_admin;
GRANT ALL ON FUNCTION acemq._metrics() TO had_operator;
GRANT ALL ON FUNCTION acemq._queue_depths() TO had_admin;
GRANT ALL ON FUNCTION acemq._queue_depths() TO had_operator;
GRANT SELECT ON TABLE acemq.declaration TO had_admin;
GRANT SELECT ON TABLE acemq.declaration TO had_backup;
GRANT ALL ON FUNCTION acemq._relay_claim(text, interval, integer, bigint, bigint[], bigint[], jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_claim(text, interval, integer, bigint, bigint[], bigint[], jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_claim(relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb, sweep jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_claim(relay text, lease interval, batch integer, max_bytes bigint, holding bigint[], stalled bigint[], bookmark jsonb, sweep jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_declarations(boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_declarations(boolean) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_declarations(scope text) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_declarations(scope text) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_declared(uuid[], text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_declared(uuid[], text[]) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_declared(revisions uuid[], errors text[], repeats uuid[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_declared(revisions uuid[], errors text[], repeats uuid[]) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_has_work(bookmark jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_has_work(bookmark jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_heartbeat(program_version text, relay text, lease interval, holding bigint[], status text[], counters text[], OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text, OUT lasting_bookmark text, OUT renewed boolean, OUT stall text, OUT gone_back text) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_heartbeat(program_version text, relay text, lease interval, holding bigint[], status text[], counters text[], OUT fenced boolean, OUT paused boolean, OUT database oid, INOUT bookmark text, OUT lasting_bookmark text, OUT renewed boolean, OUT stall text, OUT gone_back text) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_holds(known text) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_holds(known text) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_missing(name text) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_missing(name text) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_poll(bookmark text, hint_ms integer, OUT has_work boolean, INOUT quiet bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_poll(bookmark text, hint_ms integer, OUT has_work boolean, INOUT quiet bigint) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_purge() TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_purge() TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_queues() TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_queues() TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_queues_checked(report jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_queues_checked(report jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_report(text, bigint[], bigint[], text[], text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_report(text, bigint[], bigint[], text[], text[]) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[], in_doubt boolean[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_report(relay text, published bigint[], ids bigint[], outcomes text[], reasons text[], in_doubt boolean[]) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_take_repeats(wanted uuid[], everything boolean) TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_witnesses() TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_witnesses() TO had_operator;
GRANT ALL ON FUNCTION acemq._relay_witnesses_gone() TO had_admin;
GRANT ALL ON FUNCTION acemq._relay_witnesses_gone() TO had_operator;
GRANT SELECT ON TABLE acemq.saga_run TO had_admin;
GRANT SELECT ON TABLE acemq.saga_run TO had_backup;
GRANT ALL ON FUNCTION acemq._saga_begin_step(m acemq.message) TO had_consumer;
GRANT ALL ON FUNCTION acemq._saga_begin_step(m acemq.message) TO had_admin;
GRANT ALL ON FUNCTION acemq._saga_end_step(token text, result jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._saga_end_step(token text, result jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._saga_handle(m acemq.message) TO had_consumer;
GRANT ALL ON FUNCTION acemq._saga_handle(m acemq.message) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_all_ids(name text, source regclass, id_type text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_all_ids(name text, source regclass, id_type text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_alter_triggers(commands text[]) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_alter_triggers(commands text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_begin_refresh(t acemq._state_target, queue text, writers jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_begin_refresh(t acemq._state_target, queue text, writers jsonb) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_changed(relation regclass, columns jsonb, keys text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_changed(relation regclass, columns jsonb, keys text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_changed(relation regclass, columns jsonb, keys text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_channel(version integer, source text, exchange text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_channel(version integer, source text, exchange text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_check_snapshot() TO had_admin;
GRANT ALL ON FUNCTION acemq._state_check_snapshot() TO had_producer;
GRANT ALL ON FUNCTION acemq._state_clock() TO had_admin;
GRANT ALL ON FUNCTION acemq._state_clock() TO had_producer;
GRANT ALL ON FUNCTION acemq._state_define(exchange text, name text, source regclass, tables jsonb, version integer, columns jsonb, run_as name, schemas name[]) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_define(exchange text, name text, source regclass, tables jsonb, version integer, columns jsonb, run_as name, schemas name[]) TO had_admin;
GRANT SELECT ON TABLE acemq.state_view TO had_admin;
GRANT SELECT ON TABLE acemq.state_view TO had_backup;
GRANT ALL ON FUNCTION acemq._state_deletions(t acemq._state_target, ids text[], is_forced boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_deletions(t acemq._state_target, ids text[], is_forced boolean) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_differing(t acemq._state_target, sent json) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_differing(t acemq._state_target, sent json) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_digest(body text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_digest(body text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_digest(body text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_digests(caller acemq._caller, exchange text, name text, source regclass, version integer) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_digests(caller acemq._caller, exchange text, name text, source regclass, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_digests(caller acemq._caller, exchange text, name text, source regclass, version integer) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_entries(tables jsonb, columns jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_entries(tables jsonb, columns jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_guarded_table(written regclass, source regclass) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_guarded_table(written regclass, source regclass) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_handle(messages acemq.message[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_handle(messages acemq.message[]) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_heal(caller acemq._caller, exchange text, name text, version integer, former_source text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_heal(caller acemq._caller, exchange text, name text, version integer, former_source text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_ids(name text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_ids(name text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_is_behind(t acemq._state_target, since timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_is_behind(t acemq._state_target, since timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_is_obsolete(v acemq.state_view, job jsonb, added_at timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_is_obsolete(v acemq.state_view, job jsonb, added_at timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_is_published(exchange text, name text, source regclass, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_is_published(exchange text, name text, source regclass, version integer) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_jobs(v acemq.state_view, messages acemq.message[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_jobs(v acemq.state_view, messages acemq.message[]) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_key_pages(t acemq._state_target, table_name text, entry jsonb, path text, jobs jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_key_pages(t acemq._state_target, table_name text, entry jsonb, path text, jobs jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_key_pages(t acemq._state_target, table_name text, entry jsonb, path text, jobs jsonb) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_keys() TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_keys() TO had_admin;
GRANT ALL ON FUNCTION acemq._state_lock_set(t acemq._state_target, ids text[], reading jsonb, takes_over boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_lock_set(t acemq._state_target, ids text[], reading jsonb, takes_over boolean) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_next_job(job jsonb, last text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_next_job(job jsonb, last text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_quotes_hint(written text, tables jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_quotes_hint(written text, tables jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_quotes_hint(written text, tables jsonb) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_read(source regclass, query text, wanted text, path text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_read(source regclass, query text, wanted text, path text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_read(source regclass, query text, wanted text, path text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_refresh_page(t acemq._state_target, job jsonb, compares boolean, OUT ids text[], OUT rest jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_refresh_page(t acemq._state_target, job jsonb, compares boolean, OUT ids text[], OUT rest jsonb) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_remove(caller acemq._caller, exchange text, name text, version integer) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_remove(caller acemq._caller, exchange text, name text, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_resolve(argument text, given jsonb, path text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_resolve(argument text, given jsonb, path text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_rows(t acemq._state_target, ids text[]) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_rows(t acemq._state_target, ids text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_rows(t acemq._state_target, ids text[]) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_send_changed(t acemq._state_target, ids text[], isolates boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_send_changed(t acemq._state_target, ids text[], isolates boolean) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_send_ids(t acemq._state_target, ids text[], is_forced boolean, spares boolean, takes_over boolean, reading jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_send_ids(t acemq._state_target, ids text[], is_forced boolean, spares boolean, takes_over boolean, reading jsonb) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_send_rows(t acemq._state_target, ids text[], bodies text[], is_forced boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_send_rows(t acemq._state_target, ids text[], bodies text[], is_forced boolean) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_sent_page(caller acemq._caller, t acemq._state_target, after text, size integer, OUT sent json, OUT last text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_sent_page(caller acemq._caller, t acemq._state_target, after text, size integer, OUT sent json, OUT last text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_store(caller acemq._caller, exchange text, name text, source regclass, version integer, tables jsonb, path text, run_as name, OUT id_type text, OUT role name, OUT commands text[], OUT former_source text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_store(caller acemq._caller, exchange text, name text, source regclass, version integer, tables jsonb, path text, run_as name, OUT id_type text, OUT role name, OUT commands text[], OUT former_source text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_target_of(exchange text, name text, source regclass, version integer, queue text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_target_of(exchange text, name text, source regclass, version integer, queue text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_try(source regclass, id_type text, tables jsonb, path text, role name) TO had_consumer;
GRANT ALL ON FUNCTION acemq._state_try(source regclass, id_type text, tables jsonb, path text, role name) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_unsent(t acemq._state_target, ids text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_unsent(t acemq._state_target, ids text[]) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_view_of(queue text) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_view_of(queue text) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_warn_of_spelling(t acemq._state_target) TO had_admin;
GRANT ALL ON FUNCTION acemq._state_warn_of_spelling(t acemq._state_target) TO had_producer;
GRANT ALL ON FUNCTION acemq._state_writers() TO had_admin;
GRANT ALL ON FUNCTION acemq._state_writers() TO had_producer;
GRANT ALL ON FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) TO had_admin;
GRANT ALL ON FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) TO had_operator;
GRANT ALL ON FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean, OUT verdict text, OUT cause text, OUT reason text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_admit(row_id bigint, consumer text, m acemq.message, problem text, undecodable boolean, OUT verdict text, OUT cause text, OUT reason text) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_advance(advance interval) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_advance(advance interval) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_arrivals(queue text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_arrivals(queue text) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_defer_again() TO had_tester;
GRANT ALL ON FUNCTION acemq._test_defer_again() TO had_admin;
GRANT ALL ON FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamp with time zone, path text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_deliver(row_id bigint, c acemq.consumer, present timestamp with time zone, path text) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_drain(advance interval, path text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_drain(advance interval, path text) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_due(present timestamp with time zone, after_id bigint, timers boolean) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_due(present timestamp with time zone, after_id bigint, timers boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_endpoint_queue(consumer text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_endpoint_queue(consumer text) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_execute(role name, path text, query text, m acemq.message) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamp with time zone, verdict text, cause text, reason text, code text, OUT outcome text, OUT error text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_fail(row_id bigint, consumer text, m acemq.message, present timestamp with time zone, verdict text, cause text, reason text, code text, OUT outcome text, OUT error text) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_forward(row_id bigint, consumer text, result text, result_type regtype) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_hold(row_id bigint, consumer text, m acemq.message) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_prepare(caller name, consumer text, OUT role name, OUT call text, OUT result_type regtype, OUT problem text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_prepare(caller name, consumer text, OUT role name, OUT call text, OUT result_type regtype, OUT problem text) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean, OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_read(row_id bigint, queue text, with_content boolean, OUT message acemq.message, OUT properties bytea, OUT problem text, OUT undecodable boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_remove(row_id bigint) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_remove(row_id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_requests(consumer text, messages acemq.message[]) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_requests(consumer text, messages acemq.message[]) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message, correlation_id text, causation_id text, traceparent text, tracestate text) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_run_as(role name, path text, query text, m acemq.message, correlation_id text, causation_id text, traceparent text, tracestate text) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_saga_failed(token text, reason text, final boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_saga_handle(m acemq.message) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_saga_handle(m acemq.message) TO had_admin;
GRANT ALL ON FUNCTION acemq._test_take(row_id bigint) TO had_tester;
GRANT ALL ON FUNCTION acemq._test_take(row_id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq.accept() TO had_consumer;
GRANT ALL ON FUNCTION acemq.accept() TO had_tester;
GRANT ALL ON FUNCTION acemq.accept() TO had_admin;
GRANT ALL ON FUNCTION acemq.accept() TO had_producer;
GRANT ALL ON FUNCTION acemq.avro_bundle(definition text, others text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq.avro_bundle(definition text, others text[]) TO had_stores;
GRANT ALL ON FUNCTION acemq.avro_decode(body bytea, subject text, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.avro_decode(body bytea, subject text, version integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.avro_encode(subject text, value jsonb, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.avro_encode(subject text, value jsonb, version integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.bind(queue text, exchange text, routing_key text, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.bind(queue text, exchange text, routing_key text, arguments jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.bind_exchange(destination text, source text, routing_key text, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.bind_exchange(destination text, source text, routing_key text, arguments jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.claim_check_decode(body bytea) TO had_admin;
GRANT ALL ON FUNCTION acemq.claim_check_decode(body bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_delete(key text) TO had_admin;
GRANT ALL ON FUNCTION acemq.claim_check_delete(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_encode(payload bytea, threshold integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.claim_check_encode(payload bytea, threshold integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_get(key text) TO had_admin;
GRANT ALL ON FUNCTION acemq.claim_check_get(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_key(body bytea) TO had_admin;
GRANT ALL ON FUNCTION acemq.claim_check_key(body bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_purge(older_than interval) TO had_admin;
GRANT ALL ON FUNCTION acemq.claim_check_purge(older_than interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.claim_check_put(payload bytea) TO had_admin;
GRANT ALL ON FUNCTION acemq.claim_check_put(payload bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.consumer_alter(name text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_alter(name text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) TO had_admin;
GRANT ALL ON FUNCTION acemq.consumer_create(name text, queue text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_create(name text, queue text, handler regproc, concurrency integer, prefetch integer, max_attempts integer, retry_delay interval, retry_backoff double precision, retry_delay_max interval, give_up_after interval, timeout interval, idempotency_key text, idempotency_scope text, ordered_by text, run_as name, log boolean, mode text, pipeline text, slip_form text, stream_offset text, on_error text) TO had_admin;
GRANT ALL ON FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_define(name text, queue text, handler regproc, options jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.consumer_drop(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_drop(name text) TO had_admin;
GRANT ALL ON FUNCTION acemq.consumer_pause(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_pause(name text) TO had_admin;
GRANT ALL ON FUNCTION acemq.consumer_pause(name text) TO had_operator;
GRANT ALL ON FUNCTION acemq.consumer_resume(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_resume(name text) TO had_admin;
GRANT ALL ON FUNCTION acemq.consumer_resume(name text) TO had_operator;
GRANT ALL ON FUNCTION acemq.consumer_seek(name text, stream_offset text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_seek(name text, stream_offset text) TO had_admin;
GRANT ALL ON FUNCTION acemq.consumer_skip(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_skip(name text) TO had_admin;
GRANT ALL ON FUNCTION acemq.consumer_skip(name text) TO had_operator;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_operator;
GRANT ALL ON FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.dead_letter_retry(id bigint, payload jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq.declare_exchange(name text, type text, arguments jsonb, unroutable text) TO had_topology;
GRANT ALL ON FUNCTION acemq.declare_exchange(name text, type text, arguments jsonb, unroutable text) TO had_admin;
GRANT ALL ON FUNCTION acemq.declare_pipeline(name text, steps text[]) TO had_topology;
GRANT ALL ON FUNCTION acemq.declare_pipeline(name text, steps text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq.declare_queue(name text, type text, dead_letter boolean, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.declare_queue(name text, type text, dead_letter boolean, arguments jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.declare_stream(name text, max_age interval, max_bytes bigint, segment_bytes bigint) TO had_topology;
GRANT ALL ON FUNCTION acemq.declare_stream(name text, max_age interval, max_bytes bigint, segment_bytes bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq.decrypt(frame bytea) TO had_admin;
GRANT ALL ON FUNCTION acemq.decrypt(frame bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.definitions() TO had_admin;
GRANT ALL ON FUNCTION acemq.definitions() TO had_operator;
GRANT ALL ON FUNCTION acemq.deploy_begin(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.deploy_begin(name text) TO had_topology;
GRANT ALL ON FUNCTION acemq.deploy_begin(name text) TO had_admin;
GRANT ALL ON FUNCTION acemq.deploy_end() TO had_consumer;
GRANT ALL ON FUNCTION acemq.deploy_end() TO had_topology;
GRANT ALL ON FUNCTION acemq.deploy_end() TO had_admin;
GRANT ALL ON FUNCTION acemq.deploy_try_begin(name text, version bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq.deploy_try_begin(name text, version bigint) TO had_topology;
GRANT ALL ON FUNCTION acemq.deploy_try_begin(name text, version bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq.diagram() TO had_admin;
GRANT ALL ON FUNCTION acemq.diagram() TO had_operator;
GRANT ALL ON FUNCTION acemq.discard(queue text, ids text[], error_like text, filter regproc, max_messages bigint, dry_run boolean) TO had_admin;
GRANT ALL ON FUNCTION acemq.discard(queue text, ids text[], error_like text, filter regproc, max_messages bigint, dry_run boolean) TO had_operator;
GRANT ALL ON FUNCTION acemq.doctor() TO had_admin;
GRANT ALL ON FUNCTION acemq.doctor() TO had_operator;
GRANT ALL ON FUNCTION acemq.encrypt(ring text, plaintext bytea) TO had_admin;
GRANT ALL ON FUNCTION acemq.encrypt(ring text, plaintext bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.endpoint(m acemq.message) TO had_consumer;
GRANT ALL ON FUNCTION acemq.endpoint(m acemq.message) TO had_admin;
GRANT ALL ON FUNCTION acemq.find_message(id text) TO had_admin;
GRANT ALL ON FUNCTION acemq.find_message(id text) TO had_operator;
GRANT ALL ON FUNCTION acemq.former_consumer_drop(id uuid) TO had_consumer;
GRANT ALL ON FUNCTION acemq.former_consumer_drop(id uuid) TO had_admin;
GRANT ALL ON FUNCTION acemq.former_consumer_drop(id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq.grant_access(role name, access text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_begin(key text, request text, lease interval, owner text, OUT claim acemq.claim, OUT result text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_begin(key text, request text, lease interval, owner text, OUT claim acemq.claim, OUT result text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_begin(key uuid, request text, lease interval, owner text, OUT claim acemq.claim, OUT result text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_begin(key uuid, request text, lease interval, owner text, OUT claim acemq.claim, OUT result text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key text, lease interval, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key text, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key uuid, lease interval, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key uuid, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key text, retention interval, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key text, retention interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key uuid, retention interval, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key uuid, retention interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key uuid) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key uuid) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_finish(key text, result text, retention interval, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_finish(key text, result text, retention interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_finish(key uuid, result text, retention interval, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_finish(key uuid, result text, retention interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key text, lease interval, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key text, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key uuid, lease interval, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key uuid, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key text, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key text, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key uuid, owner text) TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key uuid, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_purge() TO had_admin;
GRANT ALL ON FUNCTION acemq.idempotency_purge() TO had_operator;
GRANT ALL ON FUNCTION acemq.key_id(frame bytea) TO had_admin;
GRANT ALL ON FUNCTION acemq.key_id(frame bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) TO had_consumer;
GRANT ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) TO had_tester;
GRANT ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) TO had_admin;
GRANT ALL ON FUNCTION acemq.make_message(payload jsonb, id text, type text, version integer, correlation_id text, causation_id text, attempt integer, first_seen timestamp with time zone, origin text, exchange text, routing_key text, queue text, redelivered boolean, content_type text, reply_to text, error text, stream_offset bigint, headers jsonb, properties jsonb, body bytea) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add_bytes(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_add_bytes(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add_many(exchange text, routing_key text, payloads jsonb[], type text, headers jsonb, message_ids text[], correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_keys text[], not_before timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_add_many(exchange text, routing_key text, payloads jsonb[], type text, headers jsonb, message_ids text[], correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_keys text[], not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add_raw(exchange text, routing_key text, body bytea, properties jsonb, headers jsonb, ordering_key text, not_before timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_add_raw(exchange text, routing_key text, body bytea, properties jsonb, headers jsonb, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_cancel(message_id text) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_cancel(message_id text) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_cancel(message_id text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_claim(batch integer, lease interval, relay text) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_claim(batch integer, lease interval, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_discard(message_id text, reason text) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_discard(message_id text, reason text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_mark_published(id bigint, relay text) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_mark_published(id bigint, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_purge(older_than interval) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_purge(older_than interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_release(message_id text) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_release(message_id text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_release_all(exchange text) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_release_all(exchange text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_resend(exchange text, since timestamp with time zone, until timestamp with time zone, to_exchange text, routing_keys text[]) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_resend(exchange text, since timestamp with time zone, until timestamp with time zone, to_exchange text, routing_keys text[]) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_sweep(timeout interval) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_sweep(timeout interval) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_sweep(timeout interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_trigger() TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_trigger() TO had_producer;
GRANT ALL ON FUNCTION acemq.park(reason text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.park(reason text) TO had_tester;
GRANT ALL ON FUNCTION acemq.park(reason text) TO had_admin;
GRANT ALL ON FUNCTION acemq.park(reason text) TO had_producer;
GRANT ALL ON FUNCTION acemq.partition(key text, partitions integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.partition(key text, partitions integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.partition(key text, partitions integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.peek(queue text, max_messages integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.peek(queue text, max_messages integer) TO had_operator;
GRANT ALL ON FUNCTION acemq.pipeline_start(name text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.pipeline_start(name text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.postpone(delay interval) TO had_consumer;
GRANT ALL ON FUNCTION acemq.postpone(delay interval) TO had_tester;
GRANT ALL ON FUNCTION acemq.postpone(delay interval) TO had_admin;
GRANT ALL ON FUNCTION acemq.postpone(delay interval) TO had_producer;
GRANT ALL ON FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.queue_info(queue text, OUT messages bigint, OUT consumers integer) TO had_operator;
GRANT ALL ON FUNCTION acemq.reject(reason text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.reject(reason text) TO had_tester;
GRANT ALL ON FUNCTION acemq.reject(reason text) TO had_admin;
GRANT ALL ON FUNCTION acemq.reject(reason text) TO had_producer;
GRANT ALL ON FUNCTION acemq.relay_pause() TO had_admin;
GRANT ALL ON FUNCTION acemq.relay_pause() TO had_operator;
GRANT ALL ON FUNCTION acemq.relay_resume() TO had_admin;
GRANT ALL ON FUNCTION acemq.relay_resume() TO had_operator;
GRANT ALL ON FUNCTION acemq.replay(queue text, exchange text, routing_key text, error_like text, filter regproc, max_messages bigint, deadline interval, restart boolean, dry_run boolean, OUT moved bigint, OUT skipped bigint, OUT reason text) TO had_admin;
GRANT ALL ON FUNCTION acemq.replay(queue text, exchange text, routing_key text, error_like text, filter regproc, max_messages bigint, deadline interval, restart boolean, dry_run boolean, OUT moved bigint, OUT skipped bigint, OUT reason text) TO had_operator;
GRANT ALL ON FUNCTION acemq.request(exchange text, routing_key text, payload jsonb, timeout interval, type text, headers jsonb) TO had_requester;
GRANT ALL ON FUNCTION acemq.request(exchange text, routing_key text, payload jsonb, timeout interval, type text, headers jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.request_bytes(exchange text, routing_key text, body bytea, content_type text, timeout interval, type text, headers jsonb) TO had_requester;
GRANT ALL ON FUNCTION acemq.request_bytes(exchange text, routing_key text, body bytea, content_type text, timeout interval, type text, headers jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.resend(queue text, id text, payload jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.resend(queue text, id text, payload jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq.retry(reason text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.retry(reason text) TO had_tester;
GRANT ALL ON FUNCTION acemq.retry(reason text) TO had_admin;
GRANT ALL ON FUNCTION acemq.retry(reason text) TO had_producer;
GRANT ALL ON FUNCTION acemq.revoke_access(role name, access text) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_cancel(id uuid) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_cancel(id uuid) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_cancel(id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq.saga_define(name text, steps jsonb, run_as name, schemas name[]) TO had_consumer;
GRANT ALL ON FUNCTION acemq.saga_define(name text, steps jsonb, run_as name, schemas name[]) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_drop(name text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.saga_drop(name text) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_id(name text, key text) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_id(name text, key text) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_purge(older_than interval, id uuid) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_purge(older_than interval, id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq.saga_retry(id uuid) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_retry(id uuid) TO had_operator;
GRANT ALL ON FUNCTION acemq.saga_signal(id uuid, name text, data jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_signal(id uuid, name text, data jsonb) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_start(name text, data jsonb, key text) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_start(name text, data jsonb, key text) TO had_producer;
GRANT SELECT ON TABLE acemq.saga TO had_admin;
GRANT SELECT ON TABLE acemq.saga TO had_backup;
GRANT SELECT ON TABLE acemq.sagas TO had_consumer;
GRANT SELECT ON TABLE acemq.sagas TO had_admin;
GRANT SELECT ON TABLE acemq.sagas TO had_operator;
GRANT ALL ON FUNCTION acemq.saga_wait(id uuid, timeout interval) TO had_admin;
GRANT ALL ON FUNCTION acemq.saga_wait(id uuid, timeout interval) TO had_producer;
GRANT ALL ON FUNCTION acemq.saga_wait(id uuid, timeout interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schema_by_id(id integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_by_id(id integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_check(subject text, definition text, level text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_check(subject text, definition text, level text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_correct(subject text, version integer, definition text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_correct(subject text, version integer, definition text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer, registered_at timestamp with time zone) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer, registered_at timestamp with time zone) TO had_operator;
GRANT ALL ON FUNCTION acemq.schema_latest(subject text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_latest(subject text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_register(subject text, format text, definition text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_register(subject text, format text, definition text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_register_as(subject text, version integer, format text, definition text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_register_as(subject text, version integer, format text, definition text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_set_compatibility(subject text, level text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_set_compatibility(subject text, level text) TO had_operator;
GRANT ALL ON FUNCTION acemq.schema_stop_check(subject text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_stop_check(subject text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_validate(subject text, payload jsonb, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_validate(subject text, payload jsonb, version integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_versions(subject text) TO had_admin;
GRANT ALL ON FUNCTION acemq.schema_versions(subject text) TO had_stores;
GRANT ALL ON FUNCTION acemq.slip(m acemq.message) TO had_consumer;
GRANT ALL ON FUNCTION acemq.slip(m acemq.message) TO had_admin;
GRANT ALL ON FUNCTION acemq.slip(m acemq.message) TO had_operator;
GRANT ALL ON FUNCTION acemq.slip_start(steps jsonb, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.slip_start(steps jsonb, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.state_add(exchange text, name text, source regclass, id anycompatible, version integer, queue text) TO had_admin;
GRANT ALL ON FUNCTION acemq.state_add(exchange text, name text, source regclass, id anycompatible, version integer, queue text) TO had_producer;
GRANT ALL ON FUNCTION acemq.state_define(exchange text, name text, source regclass, tables jsonb, version integer, columns jsonb, run_as name) TO had_consumer;
GRANT ALL ON FUNCTION acemq.state_define(exchange text, name text, source regclass, tables jsonb, version integer, columns jsonb, run_as name) TO had_admin;
GRANT ALL ON FUNCTION acemq.state_diff(exchange text, name text, source regclass, version integer) TO had_consumer;
GRANT ALL ON FUNCTION acemq.state_diff(exchange text, name text, source regclass, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.state_diff(exchange text, name text, source regclass, version integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.state_drop(exchange text, name text, version integer) TO had_consumer;
GRANT ALL ON FUNCTION acemq.state_drop(exchange text, name text, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.state_purge(name text, older_than interval) TO had_admin;
GRANT ALL ON FUNCTION acemq.state_purge(name text, older_than interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.state_refresh(exchange text, name text, version integer) TO had_admin;
GRANT ALL ON FUNCTION acemq.state_refresh(exchange text, name text, version integer) TO had_producer;
GRANT ALL ON PROCEDURE acemq.state_send_all(IN exchange text, IN name text, IN source regclass, IN version integer, IN queue text, INOUT revision bigint) TO had_admin;
GRANT ALL ON PROCEDURE acemq.state_send_all(IN exchange text, IN name text, IN source regclass, IN version integer, IN queue text, INOUT revision bigint) TO had_producer;
GRANT ALL ON FUNCTION acemq.state_trigger() TO had_admin;
GRANT ALL ON FUNCTION acemq.state_trigger() TO had_producer;
GRANT ALL ON FUNCTION acemq.test_drain(advance interval) TO had_tester;
GRANT ALL ON FUNCTION acemq.test_drain(advance interval) TO had_admin;
GRANT ALL ON FUNCTION acemq.test_messages() TO had_tester;
GRANT ALL ON FUNCTION acemq.test_messages() TO had_admin;
GRANT ALL ON FUNCTION acemq.test_queue(queue text) TO had_tester;
GRANT ALL ON FUNCTION acemq.test_queue(queue text) TO had_admin;
GRANT ALL ON FUNCTION acemq.test_reply(message_id text, payload jsonb, error text) TO had_tester;
GRANT ALL ON FUNCTION acemq.test_reply(message_id text, payload jsonb, error text) TO had_admin;
GRANT ALL ON FUNCTION acemq.test_requests(consumer text) TO had_tester;
GRANT ALL ON FUNCTION acemq.test_requests(consumer text) TO had_admin;
GRANT ALL ON FUNCTION acemq.test_reset() TO had_tester;
GRANT ALL ON FUNCTION acemq.test_reset() TO had_admin;
GRANT ALL ON FUNCTION acemq.topology_wait(timeout interval) TO had_topology;
GRANT ALL ON FUNCTION acemq.topology_wait(timeout interval) TO had_admin;
GRANT ALL ON FUNCTION acemq.unbind(queue text, exchange text, routing_key text, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.unbind(queue text, exchange text, routing_key text, arguments jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text, arguments jsonb) TO had_topology;
GRANT ALL ON FUNCTION acemq.unbind_exchange(destination text, source text, routing_key text, arguments jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.undeclare(kind text, name text) TO had_topology;
GRANT ALL ON FUNCTION acemq.undeclare(kind text, name text) TO had_admin;
GRANT ALL ON FUNCTION acemq.version() TO had_consumer;
GRANT ALL ON FUNCTION acemq.version() TO had_topology;
GRANT ALL ON FUNCTION acemq.version() TO had_requester;
GRANT ALL ON FUNCTION acemq.version() TO had_tester;
GRANT ALL ON FUNCTION acemq.version() TO had_admin;
GRANT ALL ON FUNCTION acemq.version() TO had_producer;
GRANT ALL ON FUNCTION acemq.version() TO had_stores;
GRANT ALL ON FUNCTION acemq.version() TO had_operator;
GRANT ALL ON FUNCTION acemq.worker_restart() TO had_admin;
GRANT ALL ON FUNCTION acemq.worker_restart() TO had_operator;
GRANT INSERT ON TABLE public.orders TO had_producer;
GRANT SELECT ON TABLE acemq.former_queue TO had_admin;
GRANT SELECT ON TABLE acemq.former_queue TO had_backup;
GRANT SELECT ON TABLE acemq.claim_check TO had_admin;
GRANT SELECT ON TABLE acemq.claim_check TO had_backup;
GRANT SELECT ON TABLE acemq.consumers TO had_consumer;
GRANT SELECT ON TABLE acemq.consumers TO had_admin;
GRANT SELECT ON TABLE acemq.consumers TO had_operator;
GRANT SELECT ON SEQUENCE acemq.dead_letter_id_seq TO had_admin;
GRANT SELECT ON SEQUENCE acemq.dead_letter_id_seq TO had_backup;
GRANT SELECT ON TABLE acemq.dead_letters TO had_consumer;
GRANT SELECT ON TABLE acemq.dead_letters TO had_admin;
GRANT SELECT ON TABLE acemq.dead_letters TO had_operator;
GRANT SELECT ON TABLE acemq.deploy_claim TO had_admin;
GRANT SELECT ON TABLE acemq.deploy_claim TO had_backup;
GRANT SELECT ON TABLE acemq.deploy_schema TO had_admin;
GRANT SELECT ON TABLE acemq.deploy_schema TO had_backup;
GRANT SELECT ON TABLE acemq.deploy_version TO had_admin;
GRANT SELECT ON TABLE acemq.deploy_version TO had_backup;
GRANT SELECT ON TABLE acemq.former_consumers TO had_consumer;
GRANT SELECT ON TABLE acemq.former_consumers TO had_admin;
GRANT SELECT ON TABLE acemq.former_consumers TO had_operator;
GRANT SELECT ON TABLE acemq.held_messages TO had_consumer;
GRANT SELECT ON TABLE acemq.held_messages TO had_admin;
GRANT SELECT ON TABLE acemq.held_messages TO had_operator;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.idempotency TO had_admin;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.idempotency TO had_tables;
GRANT SELECT ON TABLE acemq.idempotency TO had_backup;
GRANT SELECT ON TABLE acemq.idempotency_result TO had_admin;
GRANT SELECT ON TABLE acemq.idempotency_result TO had_backup;
GRANT SELECT ON TABLE acemq.identity TO had_admin;
GRANT SELECT ON TABLE acemq.identity TO had_backup;
GRANT SELECT ON TABLE acemq.metrics TO had_admin;
GRANT SELECT ON TABLE acemq.metrics TO had_operator;
GRANT SELECT ON TABLE acemq.outbox TO had_admin;
GRANT SELECT ON TABLE acemq.outbox TO had_backup;
GRANT SELECT ON SEQUENCE acemq.outbox_id_seq TO had_admin;
GRANT SELECT ON SEQUENCE acemq.outbox_id_seq TO had_backup;
GRANT SELECT ON TABLE acemq.outbox_pending TO had_admin;
GRANT SELECT ON TABLE acemq.outbox_pending TO had_operator;
GRANT SELECT ON TABLE acemq.outbox_retired TO had_admin;
GRANT SELECT ON TABLE acemq.outbox_retired TO had_operator;
GRANT SELECT ON TABLE acemq.outbox_sent TO had_admin;
GRANT SELECT ON TABLE acemq.outbox_sent TO had_operator;
GRANT SELECT ON TABLE acemq.queues TO had_admin;
GRANT SELECT ON TABLE acemq.queues TO had_operator;
GRANT SELECT ON TABLE acemq.reply_queue TO had_admin;
GRANT SELECT ON TABLE acemq.reply_queue TO had_backup;
GRANT SELECT ON TABLE acemq.schema_compatibility TO had_admin;
GRANT SELECT ON TABLE acemq.schema_compatibility TO had_backup;
GRANT SELECT ON TABLE acemq.schema_guard TO had_admin;
GRANT SELECT ON TABLE acemq.schema_guard TO had_backup;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry_seq TO had_admin;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry_seq TO had_tables;
GRANT SELECT ON TABLE acemq.schema_registry_seq TO had_backup;
GRANT SELECT ON TABLE acemq.schema_validator TO had_admin;
GRANT SELECT ON TABLE acemq.schema_validator TO had_backup;
GRANT SELECT ON TABLE acemq.state TO had_admin;
GRANT SELECT ON TABLE acemq.state TO had_backup;
GRANT SELECT ON SEQUENCE acemq.state_lastval TO PUBLIC;
GRANT SELECT ON SEQUENCE acemq.state_lastval TO had_admin;
GRANT SELECT ON SEQUENCE acemq.state_lastval TO had_producer;
GRANT SELECT ON TABLE acemq.status TO had_admin;
GRANT SELECT ON TABLE acemq.status TO had_operator;
GRANT SELECT ON TABLE acemq.topology TO had_topology;
GRANT SELECT ON TABLE acemq.topology TO had_admin;
GRANT SELECT ON TABLE acemq.topology TO had_operator;
GRANT SELECT ON TABLE acemq.validator_detail TO had_admin;
GRANT SELECT ON TABLE acemq.validator_detail TO had_backup;
GRANT ALL ON TABLE public.depots TO PUBLIC;
GRANT ALL ON TABLE public.shelves TO PUBLIC;
GRANT ALL ON TABLE public.depot_sizes TO PUBLIC;
GRANT ALL ON TABLE public.effects TO had_consumer;
GRANT ALL ON TABLE public.outage TO had_consumer;
GRANT ALL ON TABLE public.parcels TO PUBLIC;
GRANT ALL ON TABLE public.returned TO had_consumer;
