/*
 * reply.c
 *		A responder's replies.
 */
#include "reply.h"

#include "base/json_text.h"
#include "base/uuid.h"
#include "message/copy.h"
#include "trace/trace_context.h"
#include "wire/envelope.h"

#include "mb/pg_wchar.h"
#include "utils/timestamp.h"

/* Longer headers of a request are not repeated, so that the reply's always fit into a frame. */
#define MAX_ECHO 8192

/* Repeat a value of the request.  Some clients cannot read a string header that is not UTF-8. */
static void
echo(WireTable *headers, const char *name, WireBytes value)
{
	if (value.data == NULL || value.len > MAX_ECHO)
		return;
	copy_add_header(headers, name, value);
	if (pg_encoding_verifymbstr(PG_UTF8, value.data, value.len) != value.len)
		headers->fields[headers->count - 1].kind = WIRE_BYTES;
}

/* A new envelope, overlaid with the request's bytes, which need not be text. */
static void
set_headers(WireProperties *properties, const Attempt *attempt, const char *id, const char *error)
{
	const Received *request = &attempt->message;
	Envelope envelope = {
	    .message_id = id, .version = 1, .origin = copy_store_origin(), .first_seen = GetCurrentTimestamp()};
	WireTable headers = {0};

	envelope_headers(&envelope, &headers);
	properties_set_headers(properties, &headers);

	headers.count = 0;
	echo(&headers, "x-acemq-type", request->type);
	echo(&headers, "x-acemq-correlation", request->correlation_id);
	echo(&headers, "x-acemq-causation", request->id);
	echo(&headers, "traceparent", received_text(request, "traceparent"));
	echo(&headers, "tracestate", received_text(request, "tracestate"));
	echo(&headers, HEADER_IS_REPLY, wire_bytes("true"));
	echo(&headers, "acemq-error", wire_bytes(error));
	properties_set_headers(properties, &headers);
	trace_context_apply(properties);
}

/* Was it sent by an AceMQ library?  Headers that were copied from another message do not count. */
static bool
has_envelope(const Received *request)
{
	WireBytes id = received_text(request, HEADER_ID);

	return id.data != NULL && id.len == request->id.len && memcmp(id.data, request->id.data, id.len) == 0;
}

/* Other clients ignore the header acemq-error, and would take null for an answer.  NestJS reads "err". */
static char *
error_body(const char *error)
{
	StringInfo quoted = makeStringInfo();

	json_text_quote(quoted, error);
	return psprintf("{\"error\": %s, \"err\": %s}", quoted->data, quoted->data);
}

Copy
reply_make(const Attempt *attempt, WireBytes body, const char *content_type, const char *error)
{
	const Received *request = &attempt->message;
	char *id = palloc(UUID_TEXT_LEN + 1);
	WireProperties properties;

	if (body.data == NULL)
	{
		body = wire_bytes(error == NULL || has_envelope(request) ? "null" : error_body(error));
		content_type = "application/json";
	}
	uuid_v4(id);
	properties_init(&properties);
	properties.message_id = wire_bytes(id);
	properties.content_type = wire_bytes(content_type);
	properties.delivery_mode = PROPERTIES_PERSISTENT;
	properties.correlation_id = request->properties.correlation_id;
	if (properties.correlation_id.data == NULL && request->correlation_id.len <= ACEMQ_MAX_SHORTSTR)
		properties.correlation_id = request->correlation_id;
	set_headers(&properties, attempt, id, error);
	return (Copy){COPY_REPLY,
	              &attempt->job->header.consumer,
	              attempt->consumer->queue,
	              request,
	              wire_bytes(id),
	              properties_write(&properties),
	              body};
}

void
reply_add(const Attempt *attempt, WireBytes body, const char *content_type, const char *error)
{
	Copy reply = reply_make(attempt, body, content_type, error);

	copy_store_add(&reply);
}
