/*
 * reply.c
 *		A responder's replies.
 */
#include "reply.h"

#include "base/utf8.h"
#include "base/uuid.h"
#include "config/guc.h"
#include "message/copy.h"
#include "outbox/outbox_insert.h"
#include "trace/trace_context.h"
#include "wire/envelope.h"
#include "wire/header_json.h"

#include "mb/pg_wchar.h"
#include "utils/json.h"
#include "utils/timestamp.h"

/* Longer headers of a request are not repeated, so that the reply's always fit into a frame. */
#define MAX_ECHO 8192

const char *
reply_obstacle(const Received *request)
{
	WireBytes address = request->reply_to;

	if (address.data == NULL)
		return "the request has no reply address";
	if (address.len > ACEMQ_MAX_SHORTSTR ||
	    !wire_bytes_equal(address, utf8_cstring(header_bytes_to_text(address.data, address.len), "reply_to")))
		return "the reply address is not a queue name that this database can hold";
	return NULL;
}

/* Repeat a value of the request.  Some clients cannot read a string header that is not UTF-8. */
static void
echo(WireTable *headers, const char *name, WireBytes value)
{
	if (value.data == NULL || value.len > MAX_ECHO)
		return;
	copy_add_header(headers, name, value);
	if (!pg_verify_mbstr(PG_UTF8, value.data, value.len, true))
		headers->fields[headers->count - 1].kind = WIRE_BYTES;
}

/* A new envelope, overlaid with the request's bytes, which need not be text. */
static void
set_headers(WireProperties *properties, const Received *request, const char *id, const char *error)
{
	Envelope envelope = {
	    .message_id = id, .version = 1, .origin = acemq_origin_text(), .first_seen = GetCurrentTimestamp()};
	WireTable headers = {0};

	envelope_headers(&envelope, &headers);
	properties_set_headers(properties, &headers);

	headers.count = 0;
	echo(&headers, "x-acemq-type", request->type);
	echo(&headers, "x-acemq-correlation", request->correlation_id);
	echo(&headers, "x-acemq-causation", request->id);
	echo(&headers, "traceparent", received_text(request, "traceparent"));
	echo(&headers, "tracestate", received_text(request, "tracestate"));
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

	escape_json(quoted, error);
	return psprintf("{\"error\": %s, \"err\": %s}", quoted->data, quoted->data);
}

void
reply_add(const Received *request, WireBytes body, const char *content_type, const char *error)
{
	char id[UUID_TEXT_LEN + 1];
	WireProperties properties;
	WireBytes encoded;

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
	set_headers(&properties, request, id, error);
	encoded = properties_write(&properties);

	/* Not mandatory: the requester may be gone, and some brokers return a direct reply that they have delivered. */
	outbox_record_encoded(&(EncodedMessage){
	    .exchange = "",
	    .routing_key = header_bytes_to_text(request->reply_to.data, request->reply_to.len),
	    .message_id = id,
	    .properties = encoded.data,
	    .properties_len = encoded.len,
	    .body = body.data,
	    .body_len = body.len,
	    .not_mandatory = true,
	});
}
