/*
 * request.c
 *		acemq.request() and acemq.request_bytes(): publish a message and wait for its reply.
 */
#include "backend_link.h"

#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "config/guc.h"
#include "db/sql_args.h"
#include "message/content.h"
#include "outbox/outbox_args.h"
#include "shmem/shmem.h"
#include "trace/span.h"
#include "trace/trace_json.h"
#include "wire/envelope.h"
#include "wire/header_json.h"

PG_FUNCTION_INFO_V1(acemq_request);
PG_FUNCTION_INFO_V1(acemq_request_bytes);

#define DEFAULT_TIMEOUT_MS 30000

typedef struct Request
{
	OutboxMessage message;
	const char *id; /* also its correlation id, so that responders may echo either */
	uint64 token;   /* tells its confirm from that of an earlier request */
	int64 timeout_ms;
	TimestampTz deadline;
	const char *outcome; /* for the metrics and the span */

	Span span; /* its context is NULL if the request has none */
	TraceContext trace;
	TraceContext trace_parent;

	const char *reply_queue;
	const char *refusal; /* if no queue took it; raised later, so that the connection is kept */
	Received reply;
} Request;

/* Check the arguments as outbox_add() does.  Both functions end with timeout, type and headers. */
static Request *
read_arguments(FunctionCallInfo fcinfo, PayloadKind kind)
{
	static uint64 requests = 0;
	LOCAL_FCINFO(add, ARG_NOT_BEFORE);
	Request *request = palloc0(sizeof(Request));
	int timeout = PG_NARGS() - 3;

	InitFunctionCallInfoData(*add, NULL, ARG_NOT_BEFORE, InvalidOid, NULL, NULL);
	for (int i = 0; i < ARG_NOT_BEFORE; i++)
		add->args[i] = i <= ARG_PAYLOAD ? fcinfo->args[i] : (NullableDatum){.isnull = true};
	add->args[ARG_TYPE] = fcinfo->args[timeout + 1];
	add->args[ARG_HEADERS] = fcinfo->args[timeout + 2];
	if (kind == PAYLOAD_BYTEA)
	{
		arg_not_null(fcinfo, ARG_PAYLOAD, "body");
		add->args[ARG_CONTENT_TYPE] = fcinfo->args[ARG_PAYLOAD + 1];
	}
	outbox_args_read(add, 0, ARG_NOT_BEFORE, kind, &request->message);

	/* A claim check would be invisible to the responder until the caller commits. */
	if (VARSIZE_ANY_EXHDR(request->message.body) > (Size) acemq_max_body_size * 1024)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED), errmsg("request is larger than acemq.max_body_size"),
		                errhint("Raise acemq.max_body_size; requests do not use the claim-check store.")));

	request->id = text_to_cstring(request->message.message_id);
	request->token = ++requests;
	request->timeout_ms = PG_ARGISNULL(timeout) ? DEFAULT_TIMEOUT_MS : arg_interval_ms(fcinfo, timeout, "timeout", 1);
	request->deadline = after_ms(request->timeout_ms);
	request->outcome = "failed";
	return request;
}

/* Text is converted now, because the span may be written while an error is being handled. */
static void
begin_span(Request *request)
{
	const OutboxMessage *message = &request->message;
	Envelope envelope = {0};

	if (!spans_are_exported() || !trace_context_from_json(message->headers, &request->trace_parent) ||
	    !trace_context_is_sampled(&request->trace_parent))
		return;
	envelope.routing_key = utf8_or_null(message->routing_key, "routing_key");
	envelope.type = utf8_or_null(message->type, "type");
	request->trace = trace_context_child(&request->trace_parent, trace_random_id());
	request->span = (Span){.kind = SPAN_REQUEST,
	                       .context = &request->trace,
	                       .parent = &request->trace_parent,
	                       .start = message->created_at,
	                       .destination = envelope.routing_key[0] != '\0' ? envelope.routing_key
	                                                                      : utf8_or_null(message->exchange, "exchange"),
	                       .message_id = wire_bytes(request->id),
	                       .correlation_id = wire_bytes(request->id),
	                       .type = wire_bytes(envelope_type(&envelope))};
}

static void
end_span(Request *request)
{
	if (request->span.context == NULL)
		return;
	request->span.outcome = request->outcome;
	span_open(&request->span);
	/* As in the libraries, a timeout is an outcome that the caller expects, and no error. */
	span_close(&request->span, strcmp(request->outcome, "failed") == 0);
}

pg_noreturn static void
report_refusal(const Request *request, int code, const char *reason)
{
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_MESSAGE_REFUSED),
	                errmsg("could not deliver the request to exchange \"%s\" with routing key \"%s\"",
	                       text_to_cstring(request->message.exchange), text_to_cstring(request->message.routing_key)),
	                reason[0] != '\0' ? errdetail_broker(code, reason) : errdetail("A queue refused it."),
	                errhint("Check that the responder's queue exists, is bound and is not full. After declaring it, "
	                        "commit and call acemq.topology_wait().")));
}

static void
send_request(BackendLink *link, const Request *request)
{
	const OutboxMessage *given = &request->message;
	WireTable headers = {0};
	Envelope envelope = {
	    .message_id = request->id,
	    .routing_key = utf8_or_null(given->routing_key, "routing_key"),
	    .type = utf8_or_null(given->type, "type"),
	    .version = given->version,
	    .causation_id = utf8_or_null(given->causation_id, "causation_id"),
	    .origin = utf8_or_null(given->origin, "acemq.origin"),
	    .reply_to = request->reply_queue,
	    .first_seen = given->created_at,
	    .headers = given->headers,
	};
	BrokerMessage message = {
	    .exchange = utf8_or_null(given->exchange, "exchange"),
	    .routing_key = envelope.routing_key,
	    .message_id = request->id,
	    .correlation_id = request->id,
	    .content_type = utf8_or_null(given->content_type, "content_type"),
	    .reply_to = request->reply_queue,
	    .priority = -1,
	    .persistent = true,
	    .headers = &headers,
	    .body = VARDATA_ANY(given->body),
	    .body_len = VARSIZE_ANY_EXHDR(given->body),
	};
	BrokerError error;

	envelope_headers(&envelope, &headers);
	if (request->span.context != NULL)
		trace_context_replace(&headers, request->span.context);

	/* A closed channel or a missed deadline shows while waiting for the reply. */
	if (backend_link_publish(link, CHANNEL_REQUEST, &message, request->token, request->deadline, &error) ==
	    BROKER_REFUSED)
		report_refusal(request, 0, error.text);
}

static WireBytes
copy_bytes(const char *data, Size len)
{
	return (WireBytes){memcpy(palloc(len), data, len), (int) len};
}

/* Read a delivery into request->reply and free it.  True if it answers this request. */
static bool
take_reply(BrokerConn *conn, BrokerDelivery *delivery, Request *request)
{
	Received *reply = &request->reply;
	bool whole = delivery->state == BROKER_DELIVERY_WHOLE;

	if (whole)
		received_read(reply, copy_bytes(delivery->exchange.data, delivery->exchange.len),
		              copy_bytes(delivery->routing_key.data, delivery->routing_key.len),
		              copy_bytes(delivery->properties.data, delivery->properties.len),
		              copy_bytes(delivery->body, delivery->body_len));
	broker_delivery_free(conn, delivery);
	return whole && (wire_bytes_equal(reply->correlation_id, request->id) ||
	                 wire_bytes_equal(reply->properties.correlation_id, request->id));
}

/* Handle the queued events up to the reply or refusal.  False if neither has come. */
static bool
find_reply(BrokerConn *conn, Request *request)
{
	BrokerEvent event;

	while (broker_next_event(conn, &event))
	{
		bool refused = event.kind == BROKER_EVENT_RETURNED || event.kind == BROKER_EVENT_NACKED;

		if (event.kind == BROKER_EVENT_DELIVERY && take_reply(conn, event.delivery, request))
			return true;
		if (refused && event.token == request->token)
		{
			request->refusal = pstrdup(event.text);
			return true;
		}
		if (event.kind == BROKER_EVENT_CHANNEL_CLOSED)
			report_refusal(request, event.code, event.text);
	}
	return false;
}

/* Time out without sending while the broker's alarm lasts. */
static void
await_unblocked(Request *request)
{
	if (backend_link_await_unblocked(request->deadline))
		return;
	request->outcome = "timed_out";
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_TIMED_OUT),
	                errmsg("request was not answered within %lld ms", (long long) request->timeout_ms),
	                errdetail("It was not sent, because the broker blocks publishers."),
	                errhint("The broker is short of memory or disk space.")));
}

/* A timeout closes the connection, and a late reply then finds no queue. */
static void
round_trip(BackendLink *link, void *arg)
{
	Request *request = arg;
	BrokerConn *conn = backend_link_conn(link);

	request->reply_queue = pstrdup(backend_link_reply_queue(link));
	send_request(link, request);
	do
	{
		if (find_reply(conn, request))
			return;
	} while (backend_link_wait(link, request->deadline));

	request->outcome = "timed_out";
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_TIMED_OUT),
	                errmsg("request was not answered within %lld ms", (long long) request->timeout_ms),
	                broker_in_flight(conn, CHANNEL_REQUEST) > 0
	                    ? errdetail("The broker has not confirmed request %s.", request->id)
	                    : errdetail("Request %s may still be handled.", request->id),
	                errhint("Check that a responder consumes the queue, echoes the correlation id, and does not wait "
	                        "for a lock of this transaction.")));
}

/* The reply as the function's result: jsonb, or acemq.message. */
static Datum
reply_value(const Request *request, PayloadKind kind)
{
	WireField marker;
	Content content;

	if (request->refusal != NULL)
		report_refusal(request, 0, request->refusal);
	if (properties_find_header(&request->reply.properties, "acemq-error", &marker) && marker.kind != WIRE_VOID)
	{
		WireBytes reason = received_text(&request->reply, "acemq-error");

		ereport(ERROR, (errcode(ERRCODE_ACEMQ_RESPONDER_FAILED),
		                errmsg("responder failed: %s", header_bytes_to_text(reason.data, reason.len))));
	}
	content_read(&request->reply, &content);
	if (kind == PAYLOAD_BYTEA)
		return message_value(&request->reply, &content, request->reply_queue, false);

	/* The caller expects JSON, whatever the responder has labelled it. */
	if (content.payload == NULL && !content.undecodable)
		content_parse_as_json(&request->reply, &content);
	if (content.payload == NULL)
		ereport(ERROR, (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION), errmsg("reply is not valid JSON"),
		                errdetail("%s", content.problem), errhint("Use acemq.request_bytes() for other content.")));
	return JsonbPGetDatum(content.payload);
}

static void
count_request(const Request *request)
{
	const char *routing_key = text_to_cstring(request->message.routing_key);
	const char *type = request->message.type != NULL ? text_to_cstring(request->message.type) : routing_key;

	series_add(SERIES_REQUEST, routing_key, type[0] != '\0' ? type : ACEMQ_DEFAULT_TYPE, request->outcome, 1,
	           GetCurrentTimestamp() - request->message.created_at);
}

static Datum
run_request(FunctionCallInfo fcinfo, PayloadKind kind)
{
	Request *volatile request = read_arguments(fcinfo, kind);
	volatile Datum result = 0;

	begin_span(request);
	PG_TRY();
	{
		await_unblocked(request);
		backend_link_run(round_trip, request, request->deadline);
		result = reply_value(request, kind);
		request->outcome = "answered";
	}
	PG_FINALLY();
	{
		count_request(request);
		end_span(request);
	}
	PG_END_TRY();
	return result;
}

Datum
acemq_request(PG_FUNCTION_ARGS)
{
	return run_request(fcinfo, PAYLOAD_JSONB);
}

Datum
acemq_request_bytes(PG_FUNCTION_ARGS)
{
	return run_request(fcinfo, PAYLOAD_BYTEA);
}
