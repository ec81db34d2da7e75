/*
 * span.c
 *		Writing a finished span in OTLP's JSON encoding.
 *
 * It differs from the usual JSON form of protobuf: ids are hexadecimal, and
 * enumerations are numbers.  64-bit integers are strings.
 */
#include "span.h"

#include "base/text.h"

#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/timestamp.h"

/* Longer text is cut. */
#define MAX_TEXT 1024

#define US_FROM_1970_TO_2000 (MS_FROM_1970_TO_2000 * 1000)

/* For string literals, whose length the compiler knows. */
#define put(json, literal) appendBinaryStringInfo(json, literal, sizeof(literal) - 1)

static void
put_text(StringInfo json, WireBytes text)
{
	char clean[MAX_TEXT + 1];

	text_clean(clean, sizeof(clean), text.data, text.len);
	escape_json(json, clean);
}

static void
put_int(StringInfo json, int64 value)
{
	char digits[MAXINT8LEN + 1];

	appendBinaryStringInfo(json, digits, pg_lltoa(value, digits));
}

/* Nanoseconds since 1970. */
static void
put_time(StringInfo json, TimestampTz time)
{
	put(json, "\"");
	put_int(json, time + US_FROM_1970_TO_2000);
	put(json, "000\"");
}

/* Begin the next object of an array. */
static void
put_element(StringInfo json)
{
	if (json->data[json->len - 1] != '[')
		put(json, ",");
	put(json, "{");
}

static void
put_context(StringInfo json, const TraceContext *context)
{
	put(json, "\"traceId\":\"");
	appendBinaryStringInfo(json, context->traceparent + TRACE_ID_AT, TRACE_ID_LEN);
	put(json, "\",\"spanId\":\"");
	appendBinaryStringInfo(json, context->traceparent + SPAN_ID_AT, SPAN_ID_LEN);
	put(json, "\"");
	if (context->tracestate.data != NULL)
	{
		put(json, ",\"traceState\":");
		put_text(json, context->tracestate);
	}
}

static void
put_key(StringInfo json, const char *key)
{
	put_element(json);
	put(json, "\"key\":\"");
	appendStringInfoString(json, key);
	put(json, "\",\"value\":{");
}

static void
add_bytes(Span *span, const char *key, WireBytes value)
{
	if (value.data == NULL)
		return;
	put_key(&span->json, key);
	put(&span->json, "\"stringValue\":");
	put_text(&span->json, value);
	put(&span->json, "}}");
}

void
span_add_text(Span *span, const char *key, const char *value)
{
	add_bytes(span, key, wire_bytes(value));
}

void
span_add_int(Span *span, const char *key, int64 value)
{
	put_key(&span->json, key);
	put(&span->json, "\"intValue\":\"");
	put_int(&span->json, value);
	put(&span->json, "\"}}");
}

static void
put_relatives(StringInfo json, const Span *span)
{
	if (span->parent != NULL)
	{
		put(json, ",\"parentSpanId\":\"");
		appendBinaryStringInfo(json, span->parent->traceparent + SPAN_ID_AT, SPAN_ID_LEN);
		put(json, "\"");
	}
	if (span->nlinks == 0)
		return;
	put(json, ",\"links\":[");
	for (int i = 0; i < span->nlinks; i++)
	{
		put_element(json);
		put_context(json, &span->links[i]);
		put(json, "}");
	}
	put(json, "]");
}

void
span_open(Span *span)
{
	static const char *const operations[] = {
	    [SPAN_REQUEST] = "request", [SPAN_PUBLISH] = "publish", [SPAN_PROCESS] = "process"};
	StringInfo json = &span->json;

	span->end = GetCurrentTimestamp();
	/* A row that was inserted by hand can have any time. */
	span->start = Max(Min(span->start, span->end), 0);
	span->has_events = false;
	initStringInfo(json);
	put(json, "{");
	put_context(json, span->context);
	put_relatives(json, span);
	put(json, ",\"name\":");
	put_text(json,
	         wire_bytes(psprintf("%s %s", span->is_reply ? "(reply)" : span->destination, operations[span->kind])));
	put(json, ",\"kind\":");
	put_int(json, span->kind);
	put(json, ",\"startTimeUnixNano\":");
	put_time(json, span->start);
	put(json, ",\"endTimeUnixNano\":");
	put_time(json, span->end);
	put(json, ",\"attributes\":[");
	span_add_text(span, "messaging.system", "rabbitmq");
	span_add_text(span, "messaging.operation", operations[span->kind]);
	span_add_text(span, "messaging.destination.name", span->destination);
	add_bytes(span, "messaging.message.id", span->message_id);
	add_bytes(span, "messaging.message.conversation_id", span->correlation_id);
	add_bytes(span, "messaging.acemq.message_type", span->type);
	span_add_text(span, "messaging.acemq.outcome", span->outcome);
}

void
span_add_event(Span *span, const char *name)
{
	StringInfo json = &span->json;

	appendStringInfoString(json, span->has_events ? "]}," : "],\"events\":[");
	appendStringInfo(json, "{\"name\":\"%s\",\"timeUnixNano\":", name);
	put_time(json, span->end);
	put(json, ",\"attributes\":[");
	span->has_events = true;
}

void
span_add_message_event(Span *span, const char *name, const char *reason)
{
	span_add_event(span, name);
	span_add_text(span, "messaging.destination.name", span->destination);
	span_add_text(span, "messaging.acemq.reason", reason);
}

void
span_close(Span *span, bool is_error)
{
	StringInfo json = &span->json;

	appendStringInfoString(json, span->has_events ? "]}]" : "]");
	if (is_error)
		appendStringInfo(json, ",\"status\":{\"code\":2,\"message\":\"%s\"}", span->outcome);
	put(json, "}");
	span_buffer_add(json->data, json->len);
	pfree(json->data);
}
