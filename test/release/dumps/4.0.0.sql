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
12e12867-1e71-4cad-b346-5625d1483cd1	\\x01020304	2027-01-10 12:57:03.289127+00
\.
COPY acemq.consumer (name, id, queue, handler, takes_message, run_as, paused, concurrency, prefetch, max_attempts, retry_delay, retry_backoff, retry_delay_max, give_up_after, timeout, idempotency_key, idempotency_scope, ordered_by, log, mode, pipeline, slip_form, stream_offset, on_error, takes_body, batch_size, deploy, moving_from, dead_letters, stop_after, stopped, skips, drain_failures, shared_calls, given_options, deferred) FROM stdin;
state:depots:depot:1	19ad5a10-1fbd-4b87-b0a8-a2b26f1dd180	acemq.state.depots:depot:1.6b43801b590b753a-16394	acemq._state_handle	t	postgres	f	1	1000	10	00:00:01	2	00:05:00	\N	00:05:00	none	state:depots:depot:1	\N	f	handle	\N	\N	\N	\N	f	250	\N	\N	table	1	\N	\N	\N	\N	{batch_size,dead_letters,idempotency_key,max_attempts,ordered_by,timeout}	\N
audit	0a8a5bef-33d5-43a2-a229-539e8d8c8fef	audit	public.take_back	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	audit	routing_key	f	handle	\N	\N	\N	hold	f	\N	\N	\N	table	1	\N	\N	\N	\N	{ordered_by}	\N
returns	e2c9dae8-08a4-4ac9-8fbc-d8b530fe883d	returns_v2	public.take_back	t	had_consumer	t	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	returns	header:ordering-key	f	handle	\N	\N	\N	hold	f	\N	returns	{returns_v1}	table	1	\N	\N	\N	\N	{dead_letters}	\N
billing	cbd71ec8-8b3d-4902-8b7c-1434f8582f67	billing	public.note	t	had_consumer	f	1	100	3	00:01:00	2	00:05:00	\N	00:00:30	id	billing	header:ordering-key	f	handle	\N	\N	\N	hold	f	\N	\N	\N	table	1	\N	\N	\N	\N	{max_attempts,retry_delay}	\N
ledger	5dd88213-ffa8-4d13-a861-79245933b0a1	ledger	public.note	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	ledger	\N	f	handle	\N	\N	first	stop	f	\N	\N	\N	queue	1	\N	\N	\N	\N	{stream_offset}	\N
payments	14f89ebf-834e-43fd-a4a5-046f9d68598c	payments	public.pay	f	had_consumer	t	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	payments	\N	f	serve	\N	\N	\N	\N	f	\N	\N	\N	queue	1	\N	\N	\N	\N	{mode}	\N
saga:refund	dd56edb7-5eab-4762-8fad-dd6387cbdc49	acemq.saga.refund.6b43801b590b753a-16394	acemq._saga_handle	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	none	saga:refund	\N	f	saga	\N	\N	\N	\N	f	\N	\N	\N	queue	1	\N	\N	\N	\N	{idempotency_key,mode}	\N
saga:checkout	e6006da3-c994-4334-82c7-62ffa937184f	acemq.saga.checkout.6b43801b590b753a-16394	acemq._saga_handle	t	had_consumer	t	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	none	saga:checkout	\N	f	saga	\N	\N	\N	\N	f	\N	\N	\N	queue	1	\N	\N	\N	\N	{idempotency_key,mode}	\N
weighing	9b93dfab-97c0-4308-a401-47e895e4fcf4	weighing	public.take_back	t	had_consumer	f	1	100	1	00:00:01	2	00:05:00	\N	00:00:30	id	weighing	header:ordering-key	f	handle	\N	\N	\N	hold	f	\N	weighing	\N	table	1	\N	\N	\N	\N	{}	{"weighed.v2": true}
\.
COPY acemq.consumer_position (consumer, epoch, handled, fingerprint, start, error, failed_message_id, stop) FROM stdin;
5dd88213-ffa8-4d13-a861-79245933b0a1	792	1	-4830950950370997002	0	\N	\N	\N
\.
COPY acemq.dead_letter (id, failed_at, attempts, consumer_id, consumer, run_as, queue, kind, message_id, correlation_id, type, error, error_code, error_context, key, claim, headers, payload, properties, body, claimed_body, lane, lane_rule, ordering_key, due_at, received_at, expires_at, exchange, routing_key, taken_until, key_scope, key_selector, postponed_since, postponed_at, cause, awaits, http_status, payload_version, first_routing_key, error_group, corrected_at, first_properties, first_body, first_payload) FROM stdin;
1	2027-01-10 12:57:01.972431+00	1	e2c9dae8-08a4-4ac9-8fbc-d8b530fe883d	returns	had_consumer	returns_v1	dead_lettered	damaged	order-1	returns_v1	exhausted 1 attempt: cannot be taken back	P0001	take_back line 4	returns:damaged	\N	{}	"damaged"	\\xb480106170706c69636174696f6e2f6a736f6e0000013f0f782d6163656d712d617474656d70744900000001136163656d712d7265706c617965642d66726f6d53000000126163656d712e646561645f6c657474657273126163656d712d7265706c61792d636f756e7449000000010a782d6163656d712d6964530000000764616d616765640c782d6163656d712d74797065530000000a72657475726e735f76310f782d6163656d712d76657273696f6e490000000113782d6163656d712d636f7272656c6174696f6e53000000076f726465722d3112782d6163656d712d66697273742d7365656e6c000001a2ffac73d30e782d6163656d712d6f726967696e530000000473686f7019782d6163656d712d6f726967696e616c2d65786368616e676553000000001c782d6163656d712d6f726967696e616c2d726f7574696e672d6b6579530000000a72657475726e735f763102076f726465722d310764616d61676564	\\x2264616d6167656422	\N	\N	0	\N	\N	\N	\N	\N	\N	\N	returns	id	\N	\N	failed	\N	\N	1	returns_v1	337b45454689ab58	\N	\N	\N	\N
\.
COPY acemq.declaration (kind, name, definition, revision, changed_in, deploy) FROM stdin;
queue	audit	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "audit.dlq"}, "dead_letter": true}	6dab251a-574a-4350-95ce-0006d05aaceb	740	queues
queue	returns_v1	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "returns_v1.dlq"}, "dead_letter": true}	5da82adb-1542-40ea-b678-6a877b1849d2	740	queues
queue	returns_v2	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "returns_v2.dlq"}, "dead_letter": true}	184bac87-d88f-4453-bbd2-ce34bfa7fb3f	740	queues
queue	archive	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "archive.dlq"}, "dead_letter": true}	b8a9e5da-ebbe-461c-b5a0-280c80672112	746	shared queue
queue	acemq.state.depots:depot:1.6b43801b590b753a-16394	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 1000000, "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "acemq.state.depots:depot:1.6b43801b590b753a-16394.dlq"}, "dead_letter": true}	40de7c5a-0243-45d9-b473-2c7fdcea46c0	753	\N
exchange	invoices	{"type": "topic", "arguments": {}, "unroutable": "drop"}	7a8a61cc-ea14-4a1d-a9d7-7caf0e2f3e4c	789	\N
queue	billing	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "billing.dlq"}, "dead_letter": true}	e6e25a26-db9c-43ac-ba4e-37c62749422a	789	\N
binding	invoices -> billing (invoice.*)	{"bound": true, "queue": "billing", "exchange": "invoices", "arguments": {}, "routing_key": "invoice.*"}	5eb320f9-6116-493b-b081-dd31dcf02489	789	\N
queue	payments	{"type": "classic", "arguments": {"x-queue-type": "classic", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "payments.dlq"}, "dead_letter": true}	e6224e58-66ab-4783-9247-4d6bf98c2272	789	\N
queue	ledger	{"type": "stream", "arguments": {"x-max-age": "30D", "x-queue-type": "stream"}}	44de3b2d-3d1c-4bac-be77-a129b9173035	789	\N
queue	acemq.saga.checkout.6b43801b590b753a-16394	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 1000000, "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "acemq.saga.checkout.6b43801b590b753a-16394.dlq"}, "dead_letter": true}	81375614-d860-4d3c-a58a-5f78205d422a	794	\N
queue	acemq.saga.refund.6b43801b590b753a-16394	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-delivery-limit": 1000000, "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "acemq.saga.refund.6b43801b590b753a-16394.dlq"}, "dead_letter": true}	c63b22d4-5eb6-48c7-bdeb-87941651c56b	815	\N
exchange	archive	{"type": "topic", "arguments": {}, "unroutable": "retry"}	03e9ca32-3038-43e9-b0bc-b97ad2d644a3	828	\N
binding	invoices => archive (#)	{"bound": true, "exchange": "invoices", "arguments": {}, "destination": "archive", "routing_key": "#"}	ee304bdb-d3cc-44be-96bd-8b40db5d7094	828	\N
binding	scales -> weighing (weighed)	{"bound": true, "queue": "weighing", "exchange": "scales", "arguments": {}, "routing_key": "weighed"}	2349665e-89ba-4a37-95bc-0374d32915a4	856	weighing
exchange	scales	{"type": "topic", "arguments": {}, "unroutable": "retry"}	62e4b291-1634-4533-92d2-d6c1ba1897b8	856	weighing
queue	weighing	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "weighing.dlq"}, "dead_letter": true}	5fdc906c-7daa-423a-ba0a-4c783ed2cd96	856	weighing
binding	scales -> weighing (weighed.v2)	{"bound": true, "queue": "weighing", "exchange": "scales", "arguments": {}, "routing_key": "weighed.v2"}	af967520-727f-4629-89c4-ca3eb8071528	858	weighing
\.
COPY acemq.deploy_claim (kind, name, deploy, definition, taken_at, has_lapsed) FROM stdin;
queue	archive	archive queue	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "archive.dlq"}, "dead_letter": true}	2027-01-10 12:57:01.635645+00	f
\.
COPY acemq.deploy_schema (subject, deploy, version, is_named, checked_up_to, still_taken) FROM stdin;
parcel.weighed	schemas	1	t	\N	{}
weighed.v2	weighing	1	f	\N	{}
\.
COPY acemq.deploy_version (name, version, kept_sagas) FROM stdin;
queues	2	{}
\.
COPY acemq.former_consumer (id, removed_at, has_successor, name, run_as, consumer, stream_state, saga_name, saga_versions) FROM stdin;
914343f7-430d-4c24-aff5-e320994ed04d	2027-01-10 12:57:02.142714+00	f	archive	had_consumer	{"id": "5f6f970b-a102-4d34-b7ea-68b2aa1b2d44", "log": false, "mode": "handle", "name": "archive", "queue": "archive", "skips": null, "deploy": "archive", "paused": true, "run_as": "had_consumer", "handler": "public.take_back", "stopped": null, "timeout": "00:00:30", "deferred": null, "on_error": "hold", "pipeline": null, "prefetch": 100, "slip_form": null, "batch_size": null, "ordered_by": "header:ordering-key", "stop_after": 1, "takes_body": false, "concurrency": 1, "moving_from": null, "retry_delay": "00:00:01", "dead_letters": "table", "max_attempts": 1, "shared_calls": null, "give_up_after": null, "given_options": [], "retry_backoff": 2, "stream_offset": null, "takes_message": true, "drain_failures": null, "idempotency_key": "id", "retry_delay_max": "00:05:00", "idempotency_scope": "archive"}	\N	\N	\N
\.
COPY acemq.former_queue (name, definition, since, by_deploy, last_consumer) FROM stdin;
obsolete	{"type": "quorum", "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "acemq.dlx", "x-dead-letter-routing-key": "obsolete.dlq"}, "dead_letter": true}	2027-01-10 12:57:01.557585+00	t	\N
\.
COPY acemq.idempotency (message_id, state, claimed_by, recorded_at, expires_at) FROM stdin;
audit:audited	CONFIRMED	type:audit	2027-01-10 12:57:01.923232+00	2097-01-11 12:57:01.923232+00
billing:handled	CONFIRMED	type:invoice.due	2027-01-10 12:57:02.572628+00	2097-01-11 12:57:02.572628+00
ledger:entry-1	CONFIRMED	type:ledger	2027-01-10 12:57:02.579347+00	2097-01-11 12:57:02.579347+00
ledger:entry-2	CONFIRMED	type:ledger	2027-01-10 12:57:02.579562+00	2097-01-11 12:57:02.579562+00
claimed	CLAIMED	me	2027-01-10 12:57:03.292396+00	2096-01-08 12:57:03.292396+00
confirmed	CONFIRMED	\N	2027-01-10 12:57:03.295268+00	2096-01-08 12:57:03.295268+00
\.
COPY acemq.idempotency_result (message_id, recorded_at, request_hash, owner, result) FROM stdin;
confirmed	2027-01-10 12:57:03.295268+00	\\x1f58b9145b24d108d7ac38887338b3ea3229833b9c1e418250343f907bfd1047	\N	answer
\.
COPY acemq.identity (system_identifier, database, paused) FROM stdin;
7729162240444298554	16394	f
\.
COPY acemq.outbox (id, created_at, attempts, version, persistent, caller_id, message_id, exchange, routing_key, content_type, body, headers, type, origin, correlation_id, causation_id, reply_to, ordering_key, expiration, priority, not_before, ladder_due_at, next_attempt_at, retired_at, published_at, leased_until, leased_by, last_error, properties, mandatory) FROM stdin;
13	2027-01-10 12:57:02.575474+00	0	1	t	f	retried		billing		\\x227265747269656422	\N	\N	\N	\N	\N	\N	\N	\N	\N	2027-01-10 12:58:01.38986+00	\N	\N	\N	\N	\N	\N	\N	\\xb080106170706c69636174696f6e2f6a736f6e000001060a782d6163656d712d69645300000007726574726965640c782d6163656d712d74797065530000000b696e766f6963652e6475650f782d6163656d712d76657273696f6e490000000113782d6163656d712d636f7272656c6174696f6e53000000077265747269656412782d6163656d712d66697273742d7365656e6c000001a2ffac77190e782d6163656d712d6f726967696e530000000473686f700f782d6163656d712d617474656d7074490000000219782d6163656d712d6f726967696e616c2d65786368616e67655300000008696e766f696365731c782d6163656d712d6f726967696e616c2d726f7574696e672d6b6579530000000b696e766f6963652e647565020772657472696564	\N
15	2027-01-10 12:57:02.753174+00	0	1	t	t	01a2ffac-771f-7856-9a67-2fc964d295ae:2:1		acemq.saga.checkout.6b43801b590b753a-16394	application/json	\\x31	\N	acemq.saga.timeout	shop	01a2ffac-771f-7856-9a67-2fc964d295ae:2	46403fe5-7078-4676-899d-8f9a2e8a242e	\N	\N	\N	\N	2027-01-30 12:57:02.753173+00	\N	\N	\N	\N	\N	\N	\N	\N	\N
18	2027-01-10 12:57:02.956994+00	0	1	t	f	6931e848-cf1f-4114-8e86-fd97d7f4da40	archive	raw		\\x00ff	\N	\N	\N	\N	\N	\N	\N	\N	\N	2100-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\\x908009696d6167652f706e67022436393331653834382d636631662d343131342d386538362d666439376437663464613430	t
19	2027-01-10 12:57:03.074224+00	1	1	t	t	retired	orders	order.lost	application/json	\\x227265746972656422	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	2027-01-10 12:57:03.093615+00	\N	\N	\N	channel closed by the broker: NOT_FOUND - no exchange 'orders' in vhost 'v1'	\N	\N
20	2027-01-10 12:57:03.287062+00	0	1	t	t	order-1	orders	order.placed	application/json	\\x7b226964223a20317d	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
21	2027-01-10 12:57:03.288181+00	0	2	t	t	all-options	orders	order.scanned	image/png	\\x00ff	{"items": 3, "tenant": "Zürich"}	Scan	shop	c	order-1	answers	k	3600000	5	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
22	2027-01-10 12:57:03.289505+00	0	1	t	t	checked	orders	order.large	application/octet-stream	\\xac010131326531323836372d316537312d346361642d623334362d353632356431343833636431	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
23	2027-01-10 12:57:03.290383+00	0	1	t	t	due	orders	order.due	application/json	\\x2264756522	\N	\N	shop	\N	\N	\N	\N	\N	\N	2020-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\N	\N
24	2027-01-10 12:57:03.291105+00	0	1	t	t	ladder	orders	order.due	application/json	\\x226c616464657222	\N	ScheduledMessage	shop	\N	\N	\N	\N	\N	\N	\N	2020-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\N
25	2027-01-10 12:57:03.291673+00	0	1	t	t	later	orders	order.due	application/json	\\x226c6174657222	\N	\N	shop	\N	\N	\N	\N	\N	\N	2100-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N	\N	\N
\.
COPY acemq.repair (id, at, action, role, login, consumer, queue, message_id, correlation_id, type, ordering_key) FROM stdin;
1	2027-01-10 12:57:03.539834+00	discarded	postgres	postgres	\N	\N	unwanted	\N	order.unwanted	\N
\.
COPY acemq.reply_queue (subject, queue, id) FROM stdin;
parcel.weighed	audit	923fbdee-51e2-4f07-b779-b02c6f361af6
\.
COPY acemq.saga (name, version, steps) FROM stdin;
checkout	1	[{"name": "reserve", "action": "public.reserve", "attempts": 1, "timeout_ms": 30000}, {"name": "pay", "action": {"routing_key": "payments"}, "attempts": 3, "timeout_ms": 1728000000}, {"name": "ship", "action": "public.ship", "attempts": 1, "timeout_ms": 30000}]
refund	1	[{"name": "refund", "action": "public.refund", "attempts": 1, "timeout_ms": 30000}]
\.
COPY acemq.saga_run (id, started_at, finished_at, version, step_index, attempt, request, in_doubt, name, key, state, data, completed, failed_at, failure, to_compensate, unresolved, compensation_errors, sent_at, uncallable_since, waits_until, signals, problem, retry_at, correlation_id, unanswered, last_request) FROM stdin;
01a2ffac-771f-7856-9a67-2fc964d295ae	2027-01-10 12:57:02.494675+00	\N	1	1	1	2	f	checkout	at-pay	running	{"order": 1}	{reserve}	\N	\N	\N	{}	\N	2027-01-10 12:57:02.751266+00	\N	\N	\N	\N	\N	\N	\N	\N
01a2ffac-786b-779f-84ab-6a4c787fe050	2027-01-10 12:57:02.827211+00	\N	1	0	1	2	f	refund	stalled	running	{"order": 3}	{}	\N	\N	\N	{}	\N	2027-01-10 12:57:02.827211+00	2027-01-10 12:57:02.881451+00	\N	\N	permission denied for table refunds	2027-01-10 12:57:03.883989+00	\N	\N	\N
01a2ffac-78d9-720b-a629-d04d6b2f2a79	2027-01-10 12:57:02.936705+00	\N	1	0	1	1	f	checkout	at-reserve	running	{"order": 2}	{}	\N	\N	\N	{}	\N	2027-01-10 12:57:02.936705+00	\N	\N	\N	\N	\N	\N	\N	\N
\.
COPY acemq.schema_compatibility (subject, level) FROM stdin;
invoice	backward
\.
COPY acemq.schema_guard (subject, consumer, readable, routes, is_active) FROM stdin;
\.
COPY acemq.schema_registry (id, subject, schema_version, format, definition, fingerprint, registered_at) FROM stdin;
1	order	1	avro	"int"	3f2b87a9fe7cc9b13835598c3981cd45e3e355309e5090aa0933d7becb6fba45	2027-01-10 12:57:03.298185+00
2	order	2	avro	"long"	c32c497df6730c97fa07362aa5023f37d49a027ec452360778114cf427965add	2027-01-10 12:57:03.299951+00
3	parcel.weighed	1	json-schema	{"properties": {"grams": {"type": "integer"}, "tags": {"uniqueItems": true}}}	a07a273fab5e6b72eccc602813e34215f762b12482f744410fae6b880656cdcf	2027-01-10 12:57:03.312094+00
4	weighed.v2	1	json-schema	{"required": ["kilos"]}	8dce06ac973626df79928e47b487f851b51290a9023caa6dc26bec74426671ee	2027-01-10 12:57:03.454406+00
\.
COPY acemq.schema_registry_seq (only_row, last_id) FROM stdin;
1	4
\.
COPY acemq.schema_validator (subject, version, fingerprint, path) FROM stdin;
parcel.weighed	1	a07a273fab5e6b72eccc602813e34215f762b12482f744410fae6b880656cdcf	strict $?(@.type() != "object" || ((exists (@."tags")) is unknown || exists (@."tags"?(@.type() != "array" || ($"doubt" == true || exists (@?(@.size() <= 1 || !(@[0] == @[1 to last]) && (@.size() <= 2 || !(@[1] == @[2 to last]) && (@.size() <= 3 || !(@[2] == @[3 to last]) && (@.size() <= 4 || !(@[3] == @[4 to last]) && (@.size() <= 5 || !(@[4] == @[5 to last]) && (@.size() <= 6 || !(@[5] == @[6 to last]) && (@.size() <= 7 || !(@[6] == @[7 to last]) && (@.size() <= 8 || !(@[7] == @[8 to last]) && (@.size() <= 9 || !(@[8] == @[9 to last]) && (@.size() <= 10 || !(@[9] == @[10 to last]) && (@.size() <= 11 || !(@[10] == @[11 to last]) && (@.size() <= 12 || !(@[11] == @[12 to last]) && (@.size() <= 13 || !(@[12] == @[13 to last]) && (@.size() <= 14 || !(@[13] == @[14 to last]) && (@.size() <= 15 || !(@[14] == @[15 to last]) && @.size() == 16)))))))))))))))))))) && ((exists (@."grams")) is unknown || exists (@."grams"?(@.type() == "number" && @.floor() == @))))
weighed.v2	1	8dce06ac973626df79928e47b487f851b51290a9023caa6dc26bec74426671ee	strict $?(@.type() != "object" || !((exists (@."kilos")) is unknown))
\.
COPY acemq.state (name, id, revision, deleted_at, digests, read_in, reads) FROM stdin;
parcel	1	1799585821671004	\N	{"1 public.parcels parcels": "585BFgpeFTnPLp9mkQFvBoJ2Ze9RLVwRrVkkQ0xPNYM="}	752 1799585821.659180	{"18273 1 public.parcels parcels": "18273 2"}
parcel	2	1799585821679311	2027-01-10 12:57:01.679416+00	{"1 public.parcels parcels": "deleted"}	752 1799585821.677307	{"18273 1 public.parcels parcels": "18273 3"}
depot	1	1799585821802783	\N	{"1 public.depot_sizes depots": "38cCG888lLx7dsxPsLK03Ym/D6g7XHYtLneTTeet3c4="}	753 1799585821.801074	\N
depot	2	1799585821803967	\N	{"1 public.depot_sizes depots": "MYk6pByuf4LRMjwd7PjjdDR39lZ5m44zaEgARUQriQI="}	753 1799585821.801074	\N
\.
COPY acemq.state_view (key, exchange, name, version, source, tables, search_path, fingerprint, refreshed_at, replaced) FROM stdin;
depots:depot:1	depots	depot	1	public.depot_sizes	{"public.depots": {"keys": ["id"], "query": "SELECT changed.id", "columns": null}, "public.shelves": {"keys": ["depot"], "query": "SELECT changed.depot", "columns": ["depot"]}}	public, pg_temp	V5LO15uKIctSlIFhgK8Hy3dGC8BK538RhECZljeZSzo=	\N	\N
\.
COPY acemq.validator_detail (subject, version, nodes, paths, measured_above, oldest_reader, compared_with) FROM stdin;
parcel.weighed	1	[{"$checks": [], "$release": "4.0.0", "properties": {"tags": 2, "grams": 1}}, {"type": "integer", "$checks": ["type"]}, {"$checks": ["uniqueItems"], "uniqueItems": true}]	{"strict $?(@.type() != \\"object\\" || ((exists (@.\\"tags\\")) is unknown || exists (@.\\"tags\\"?(@.type() != \\"array\\" || ($\\"doubt\\" == true || exists (@?(@.size() <= 1 || !(@[0] == @[1 to last]) && (@.size() <= 2 || !(@[1] == @[2 to last]) && (@.size() <= 3 || !(@[2] == @[3 to last]) && (@.size() <= 4 || !(@[3] == @[4 to last]) && (@.size() <= 5 || !(@[4] == @[5 to last]) && (@.size() <= 6 || !(@[5] == @[6 to last]) && (@.size() <= 7 || !(@[6] == @[7 to last]) && (@.size() <= 8 || !(@[7] == @[8 to last]) && (@.size() <= 9 || !(@[8] == @[9 to last]) && (@.size() <= 10 || !(@[9] == @[10 to last]) && (@.size() <= 11 || !(@[10] == @[11 to last]) && (@.size() <= 12 || !(@[11] == @[12 to last]) && (@.size() <= 13 || !(@[12] == @[13 to last]) && (@.size() <= 14 || !(@[13] == @[14 to last]) && (@.size() <= 15 || !(@[14] == @[15 to last]) && @.size() == 16)))))))))))))))))))) && ((exists (@.\\"grams\\")) is unknown || exists (@.\\"grams\\"?(@.type() == \\"number\\" && @.floor() == @))))","strict $?(@.type() == \\"number\\" && @.floor() == @)","strict $?(@.type() != \\"array\\" || ($\\"doubt\\" == true || exists (@?(@.size() <= 1 || !(@[0] == @[1 to last]) && (@.size() <= 2 || !(@[1] == @[2 to last]) && (@.size() <= 3 || !(@[2] == @[3 to last]) && (@.size() <= 4 || !(@[3] == @[4 to last]) && (@.size() <= 5 || !(@[4] == @[5 to last]) && (@.size() <= 6 || !(@[5] == @[6 to last]) && (@.size() <= 7 || !(@[6] == @[7 to last]) && (@.size() <= 8 || !(@[7] == @[8 to last]) && (@.size() <= 9 || !(@[8] == @[9 to last]) && (@.size() <= 10 || !(@[9] == @[10 to last]) && (@.size() <= 11 || !(@[10] == @[11 to last]) && (@.size() <= 12 || !(@[11] == @[12 to last]) && (@.size() <= 13 || !(@[12] == @[13 to last]) && (@.size() <= 14 || !(@[13] == @[14 to last]) && (@.size() <= 15 || !(@[14] == @[15 to last]) && @.size() == 16))))))))))))))))))"}	\N	\N	{3}
weighed.v2	1	[{"$checks": ["required"], "$release": "4.0.0", "required": ["kilos"]}]	{"strict $?(@.type() != \\"object\\" || !((exists (@.\\"kilos\\")) is unknown))"}	\N	\N	{4}
\.
COPY public.depots (id, town) FROM stdin;
1	Bern
2	Graz
\.
COPY public.effects (what, payload, attempt, who) FROM stdin;
billing	"handled"	1	had_consumer
ledger	1	1	had_consumer
ledger	2	1	had_consumer
reserve	{"order": 1}	\N	had_consumer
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
SELECT pg_catalog.setval('acemq.outbox_id_seq', 27, true);
SELECT pg_catalog.setval('acemq.repair_id_seq', 1, true);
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
GRANT ALL ON FUNCTION acemq._consumer_defer(caller acemq._caller, name text, event text) TO had_consumer;
GRANT ALL ON FUNCTION acemq._consumer_defer(caller acemq._caller, name text, event text) TO had_admin;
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
GRANT ALL ON FUNCTION acemq._dead_letter_check(caller acemq._caller, id bigint, payload jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq._dead_letter_check(caller acemq._caller, id bigint, payload jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq._dead_letter_check(caller acemq._caller, id bigint, payload jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq._dead_letter_discard(caller acemq._caller, id bigint) TO had_operator;
GRANT ALL ON FUNCTION acemq._dead_letter_restore(caller acemq._caller, id bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq._dead_letter_restore(caller acemq._caller, id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq._dead_letter_restore(caller acemq._caller, id bigint) TO had_operator;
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
GRANT ALL ON FUNCTION acemq.consumer_defer(name text, event text) TO had_consumer;
GRANT ALL ON FUNCTION acemq.consumer_defer(name text, event text) TO had_admin;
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
GRANT ALL ON FUNCTION acemq.dead_letter_check(id bigint, payload jsonb) TO had_consumer;
GRANT ALL ON FUNCTION acemq.dead_letter_check(id bigint, payload jsonb) TO had_admin;
GRANT ALL ON FUNCTION acemq.dead_letter_check(id bigint, payload jsonb) TO had_operator;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq.dead_letter_discard(id bigint) TO had_operator;
GRANT ALL ON FUNCTION acemq.dead_letter_ids(after_id bigint, max_rows integer, error_group text) TO had_admin;
GRANT ALL ON FUNCTION acemq.dead_letter_ids(after_id bigint, max_rows integer, error_group text) TO had_operator;
GRANT ALL ON FUNCTION acemq.dead_letter_restore(id bigint) TO had_consumer;
GRANT ALL ON FUNCTION acemq.dead_letter_restore(id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq.dead_letter_restore(id bigint) TO had_operator;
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
GRANT ALL ON FUNCTION acemq.find_message_rows(id text) TO had_admin;
GRANT ALL ON FUNCTION acemq.find_message_rows(id text) TO had_operator;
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
GRANT ALL ON FUNCTION acemq.outbox_body(id bigint) TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_body(id bigint) TO had_operator;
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
GRANT ALL ON FUNCTION acemq.outbox_retention() TO had_admin;
GRANT ALL ON FUNCTION acemq.outbox_retention() TO had_operator;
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
GRANT SELECT ON TABLE acemq.checks TO had_admin;
GRANT SELECT ON TABLE acemq.checks TO had_operator;
GRANT SELECT ON TABLE acemq.claim_check TO had_admin;
GRANT SELECT ON TABLE acemq.claim_check TO had_backup;
GRANT SELECT ON TABLE acemq.consumers TO had_consumer;
GRANT SELECT ON TABLE acemq.consumers TO had_admin;
GRANT SELECT ON TABLE acemq.consumers TO had_operator;
GRANT SELECT ON TABLE acemq.dead_letter_groups TO had_admin;
GRANT SELECT ON TABLE acemq.dead_letter_groups TO had_operator;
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
GRANT SELECT ON TABLE acemq.repair TO had_admin;
GRANT SELECT ON TABLE acemq.repair TO had_backup;
GRANT SELECT ON SEQUENCE acemq.repair_id_seq TO had_admin;
GRANT SELECT ON SEQUENCE acemq.repair_id_seq TO had_backup;
GRANT SELECT ON TABLE acemq.repairs TO had_admin;
GRANT SELECT ON TABLE acemq.repairs TO had_operator;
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
