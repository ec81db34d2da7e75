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
COMMENT ON EXTENSION acemq IS 'transactional outbox relayed to RabbitMQ by a background worker';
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
f29efba5-e319-4998-98aa-a38744dd504d	\\x01020304	2026-12-25 03:43:21.363908+00
\.
COPY acemq.idempotency (message_id, state, claimed_by, recorded_at, expires_at) FROM stdin;
claimed	CLAIMED	me	2026-12-25 03:43:21.395901+00	2095-12-23 03:43:21.395901+00
confirmed	CONFIRMED	\N	2026-12-25 03:43:21.401936+00	2095-12-23 03:43:21.401936+00
\.
COPY acemq.identity (system_identifier, database, paused) FROM stdin;
7723082191626102145	16389	f
\.
COPY acemq.outbox (id, created_at, attempts, version, persistent, caller_id, message_id, exchange, routing_key, content_type, body, headers, type, origin, correlation_id, causation_id, reply_to, ordering_key, expiration, priority, not_before, ladder_due_at, next_attempt_at, retired_at, published_at, leased_until, leased_by, last_error) FROM stdin;
1	2026-12-25 03:43:21.085826+00	1	1	t	t	retired	orders	order.lost	application/json	\\x227265746972656422	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	2026-12-25 03:43:21.107404+00	\N	\N	\N	channel closed by the broker: NOT_FOUND - no exchange 'orders' in vhost 'v1'
2	2026-12-25 03:43:21.347108+00	0	1	t	t	order-1	orders	order.placed	application/json	\\x7b226964223a20317d	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
3	2026-12-25 03:43:21.360183+00	0	2	t	t	all-options	orders	order.scanned	image/png	\\x00ff	{"items": 3, "tenant": "Zürich"}	Scan	shop	c	order-1	answers	k	3600000	5	\N	\N	\N	\N	\N	\N	\N	\N
4	2026-12-25 03:43:21.364229+00	0	1	t	t	checked	orders	order.large	application/octet-stream	\\xac010166323965666261352d653331392d343939382d393861612d613338373434646435303464	\N	\N	shop	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N	\N
5	2026-12-25 03:43:21.375684+00	0	1	t	t	due	orders	order.due	application/json	\\x2264756522	\N	\N	shop	\N	\N	\N	\N	\N	\N	2020-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N
6	2026-12-25 03:43:21.382432+00	0	1	t	t	ladder	orders	order.due	application/json	\\x226c616464657222	\N	ScheduledMessage	shop	\N	\N	\N	\N	\N	\N	\N	2020-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N
7	2026-12-25 03:43:21.385717+00	0	1	t	t	later	orders	order.due	application/json	\\x226c6174657222	\N	\N	shop	\N	\N	\N	\N	\N	\N	2100-01-01 00:00:00+00	\N	\N	\N	\N	\N	\N	\N
\.
COPY acemq.schema_registry (id, subject, schema_version, format, definition, fingerprint, registered_at) FROM stdin;
1	order	1	avro	"int"	3f2b87a9fe7cc9b13835598c3981cd45e3e355309e5090aa0933d7becb6fba45	2026-12-25 03:43:21.410174+00
2	order	2	avro	"long"	c32c497df6730c97fa07362aa5023f37d49a027ec452360778114cf427965add	2026-12-25 03:43:21.418413+00
\.
COPY acemq.schema_registry_seq (only_row, last_id) FROM stdin;
1	2
\.
COPY public.orders (id) FROM stdin;
1
\.
SELECT pg_catalog.setval('acemq.outbox_id_seq', 7, true);
ALTER TABLE ONLY public.orders
    ADD CONSTRAINT orders_pkey PRIMARY KEY (id);
GRANT USAGE ON SCHEMA acemq TO had_producer;
GRANT USAGE ON SCHEMA acemq TO had_stores;
GRANT USAGE ON SCHEMA acemq TO had_operator;
GRANT USAGE ON SCHEMA acemq TO had_tables;
GRANT USAGE ON SCHEMA acemq TO had_backup;
GRANT ALL ON FUNCTION acemq._metrics() TO had_operator;
GRANT ALL ON FUNCTION acemq._status(OUT state text, OUT since timestamp with time zone, OUT broker text, OUT pending bigint, OUT oldest_age interval, OUT retired bigint, OUT in_flight bigint, OUT published bigint, OUT failed bigint, OUT returned bigint, OUT nacked bigint, OUT reconnects bigint, OUT overtaken bigint, OUT lag_p50 double precision, OUT lag_p95 double precision, OUT lag_p99 double precision, OUT last_error text, OUT last_error_at timestamp with time zone, OUT pending_approximate boolean, OUT resent bigint, OUT skipped_turns bigint, OUT held_by text, OUT worker_pid integer, OUT ladder_scheduled bigint, OUT ladder_delivered bigint, OUT ladder_hops bigint, OUT ladder_malformed bigint, OUT scheduler text, OUT scheduler_since timestamp with time zone, OUT scheduler_problem text) TO had_operator;
GRANT ALL ON FUNCTION acemq.claim_check_decode(body bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_delete(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_encode(payload bytea, threshold integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_get(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_key(body bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.claim_check_purge(older_than interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.claim_check_put(payload bytea) TO had_stores;
GRANT ALL ON FUNCTION acemq.doctor() TO had_operator;
GRANT ALL ON FUNCTION acemq.idempotency_claim(key text, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirm(key text, retention interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_confirmed(key text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_first_time(key text, lease interval, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_forget(key text, owner text) TO had_stores;
GRANT ALL ON FUNCTION acemq.idempotency_purge() TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_add(exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, not_before timestamp with time zone) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_cancel(message_id text) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_cancel(message_id text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_claim(batch integer, lease interval, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_discard(message_id text, reason text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_mark_failed(id bigint, reason text, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_mark_published(id bigint, relay text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_purge(older_than interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_release(message_id text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_release_all(exchange text) TO had_operator;
GRANT ALL ON FUNCTION acemq.outbox_sweep(timeout interval) TO had_producer;
GRANT ALL ON FUNCTION acemq.outbox_sweep(timeout interval) TO had_operator;
GRANT ALL ON FUNCTION acemq.partition(key text, partitions integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.partition(key text, partitions integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) TO had_producer;
GRANT ALL ON FUNCTION acemq.partitioned_routing_key(base text, key text, partitions integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.relay_pause() TO had_operator;
GRANT ALL ON FUNCTION acemq.relay_resume() TO had_operator;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_at(due timestamp with time zone, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload bytea, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload json, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload jsonb, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT ALL ON FUNCTION acemq.schedule_in(delay interval, exchange text, routing_key text, payload text, type text, headers jsonb, message_id text, correlation_id text, causation_id text, version integer, content_type text, priority integer, expiration interval, reply_to text, persistent boolean, ordering_key text, via text) TO had_producer;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry TO had_tables;
GRANT SELECT ON TABLE acemq.schema_registry TO had_backup;
GRANT ALL ON FUNCTION acemq.schema_by_id(id integer) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_import(id integer, subject text, format text, definition text, version integer, registered_at timestamp with time zone) TO had_operator;
GRANT ALL ON FUNCTION acemq.schema_latest(subject text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_register(subject text, format text, definition text) TO had_stores;
GRANT ALL ON FUNCTION acemq.schema_versions(subject text) TO had_stores;
GRANT ALL ON FUNCTION acemq.version() TO had_producer;
GRANT ALL ON FUNCTION acemq.version() TO had_stores;
GRANT ALL ON FUNCTION acemq.version() TO had_operator;
GRANT ALL ON FUNCTION acemq.worker_restart() TO had_operator;
GRANT INSERT ON TABLE public.orders TO had_producer;
GRANT SELECT ON TABLE acemq.claim_check TO had_backup;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.idempotency TO had_tables;
GRANT SELECT ON TABLE acemq.idempotency TO had_backup;
GRANT SELECT ON TABLE acemq.identity TO had_backup;
GRANT SELECT ON TABLE acemq.metrics TO had_operator;
GRANT SELECT ON TABLE acemq.outbox TO had_backup;
GRANT SELECT ON SEQUENCE acemq.outbox_id_seq TO had_backup;
GRANT SELECT ON TABLE acemq.outbox_pending TO had_operator;
GRANT SELECT ON TABLE acemq.outbox_retired TO had_operator;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE acemq.schema_registry_seq TO had_tables;
GRANT SELECT ON TABLE acemq.schema_registry_seq TO had_backup;
GRANT SELECT ON TABLE acemq.status TO had_operator;
