/*
 * relay_trace.c
 *		The publish spans of the relay.
 *
 * The span id that a message carries is derived from its row, not drawn at random.
 * So a message that is sent again after a lost connection or a crash names the same
 * span, and the consumer of either copy finds its parent.  That is the span of the
 * last attempt.  A failed one has a random id, since outbox_release() resets the count.
 */
#include "relay_trace.h"

#include "message/received.h"
#include "trace/span.h"
#include "trace/trace_json.h"

#include "common/hashfn.h"

/* A retry or a dead letter keeps its headers as they were received.  Replies and hops are new messages. */
static bool
is_redelivery(const OutboxRow *row)
{
	return row->is_copy && row->mandatory && row->exchange[0] == '\0' && row->envelope.reply_to == NULL;
}

/* A responder's reply, or any message to a reply address that the broker or an AceMQ requester has made up. */
static bool
is_reply(const OutboxRow *row)
{
	static const char *const prefixes[] = {"amq.gen-", "amq.rabbitmq.reply-to", "acemq-reply-"};

	for (int i = 0; i < (int) lengthof(prefixes) && row->exchange[0] == '\0'; i++)
		if (strncmp(row->routing_key, prefixes[i], strlen(prefixes[i])) == 0)
			return true;
	return row->is_copy && !row->mandatory;
}

static bool
read_parent(const OutboxRow *row, TraceContext *parent)
{
	WireProperties properties;

	if (!row->encoded)
		return trace_context_from_json(row->envelope.headers, parent);
	return !is_redelivery(row) && properties_read(row->properties.data, row->properties.len, &properties) &&
	       trace_context_from_properties(&properties, parent);
}

/* False if the row gets no span. */
static bool
find_span(const OutboxRow *row, TraceContext *parent, TraceContext *span)
{
	int64 identity[] = {row->id, row->created_at};

	if (!spans_are_exported() || !read_parent(row, parent) || !trace_context_is_sampled(parent))
		return false;
	*span = trace_context_child(parent, hash_bytes_extended((const unsigned char *) identity, sizeof(identity), 0));
	return true;
}

void
publish_span_inject(const OutboxRow *row, WireTable *headers, WireBytes *encoded)
{
	TraceContext parent;
	TraceContext span;
	WireProperties properties;
	WireTable changed = {0};
	WireBytes written;

	if (!find_span(row, &parent, &span))
		return;
	if (!row->encoded)
	{
		trace_context_replace(headers, &span);
		return;
	}

	(void) properties_read(encoded->data, encoded->len, &properties);
	wire_table_add_string(&changed, HEADER_TRACEPARENT, span.traceparent);
	properties_set_headers(&properties, &changed);
	written = properties_write(&properties);
	if (written.data != NULL)
		*encoded = written;
}

/* The id, correlation id and type that a consumer will read. */
static void
describe_message(const OutboxRow *row, Span *span)
{
	const Envelope *envelope = &row->envelope;
	Received message;

	span->message_id = wire_bytes(row->message_id);
	if (row->encoded)
	{
		received_read(&message, wire_bytes(row->exchange), wire_bytes(row->routing_key), row->properties,
		              wire_bytes(""));
		span->correlation_id = message.correlation_id;
		span->type = message.type;
		return;
	}
	span->correlation_id = envelope->correlation_id != NULL ? wire_bytes(envelope->correlation_id) : span->message_id;
	span->type = wire_bytes(envelope_type(envelope));
}

/* The broker explains after " - ", and our own texts quote.  Either can repeat a header. */
static const char *
without_quotations(const char *error)
{
	const char *explanation = strstr(error, " - ");
	Size len = strcspn(error, "\"'(");

	if (explanation != NULL)
		len = Min(len, explanation - error);
	while (len > 0 && error[len - 1] == ' ')
		len--;
	return pnstrdup(error, len);
}

void
publish_span_end(const OutboxRow *row, const char *outcome, const char *error)
{
	TraceContext parent;
	TraceContext context;
	Span span;

	if (!find_span(row, &parent, &context))
		return;
	if (error != NULL)
		context = trace_context_child(&parent, trace_random_id());
	span = (Span){.kind = SPAN_PUBLISH,
	              .context = &context,
	              .parent = &parent,
	              .start = row_since(row),
	              .destination = row->exchange[0] != '\0' ? row->exchange : row->routing_key,
	              .is_reply = is_reply(row),
	              .outcome = outcome};
	describe_message(row, &span);
	span_open(&span);
	span_add_text(&span, "messaging.rabbitmq.destination.routing_key", row->routing_key);
	span_add_int(&span, "messaging.acemq.outbox_lag_ms", (span.end - span.start) / 1000);
	if (error != NULL)
		span_add_message_event(&span, "outbox.publish_failed", without_quotations(error));
	span_close(&span, error != NULL);
}
