/*
 * trace_context.c
 *		W3C trace context: the headers traceparent and tracestate.
 *
 * The format demands that an invalid value is ignored.  That is why the settings
 * have no check hook: tracing must never fail a transaction.
 * acemq._with_trace_context() applies the same rules in the plain SQL install.
 */
#include "trace_context.h"

#include "config/settings.h"

#include "common/pg_prng.h"

#define FLAGS_AT     53
#define FLAG_SAMPLED 1
#define FLAG_RANDOM  2

#define MAX_TRACESTATE 1024

static const char hex_digits[] = "0123456789abcdef";

static const TraceContext *active = NULL;

static bool
is_one_of(char c, const char *set)
{
	return c != '\0' && strchr(set, c) != NULL;
}

static WireBytes
trimmed(WireBytes text)
{
	while (text.len > 0 && is_one_of(text.data[0], " \t\r\n"))
		text = (WireBytes){text.data + 1, text.len - 1};
	while (text.len > 0 && is_one_of(text.data[text.len - 1], " \t\r\n"))
		text.len--;
	return text;
}

static bool
is_valid_traceparent(WireBytes text)
{
	static const char form[] = "00-00000000000000000000000000000000-0000000000000000-00";

	if (text.len < TRACEPARENT_LEN || memcmp(text.data, "ff", 2) == 0)
		return false;
	for (int i = 0; i < TRACEPARENT_LEN; i++)
		if (form[i] == '-' ? text.data[i] != '-' : !is_one_of(text.data[i], hex_digits))
			return false;

	/* A later version may append fields. */
	if (text.len > TRACEPARENT_LEN && (text.data[TRACEPARENT_LEN] != '-' || memcmp(text.data, "00", 2) == 0))
		return false;
	return memcmp(text.data + TRACE_ID_AT, form + TRACE_ID_AT, TRACE_ID_LEN) != 0 &&
	       memcmp(text.data + SPAN_ID_AT, form + SPAN_ID_AT, SPAN_ID_LEN) != 0;
}

/* Printable ASCII of a bounded length.  The list's members are their vendors' business. */
static bool
is_valid_tracestate(WireBytes text)
{
	if (text.len == 0 || text.len > MAX_TRACESTATE || memchr(text.data, '=', text.len) == NULL)
		return false;
	for (int i = 0; i < text.len; i++)
		if ((text.data[i] < ' ' || text.data[i] > '~') && text.data[i] != '\t')
			return false;
	return true;
}

static int
flags_of(const char *traceparent)
{
	return (int) (strchr(hex_digits, traceparent[FLAGS_AT + 1]) - hex_digits);
}

/* Of a later version, only the sampled flag has a known meaning. */
static void
clear_unknown_flags(char *traceparent)
{
	int known = memcmp(traceparent, "00", 2) == 0 ? FLAG_SAMPLED | FLAG_RANDOM : FLAG_SAMPLED;

	traceparent[FLAGS_AT] = '0';
	traceparent[FLAGS_AT + 1] = hex_digits[flags_of(traceparent) & known];
}

bool
trace_context_parse(WireBytes traceparent, WireBytes tracestate, TraceContext *context)
{
	traceparent = trimmed(traceparent);
	if (!is_valid_traceparent(traceparent))
		return false;
	memcpy(context->traceparent, traceparent.data, TRACEPARENT_LEN);
	clear_unknown_flags(context->traceparent);
	context->traceparent[0] = context->traceparent[1] = '0';
	context->traceparent[TRACEPARENT_LEN] = '\0';
	tracestate = trimmed(tracestate);
	context->tracestate = is_valid_tracestate(tracestate) ? tracestate : WIRE_ABSENT;
	return true;
}

/* Some clients send text as a byte array. */
static WireBytes
encoded_header(const WireProperties *properties, const char *name)
{
	WireField field;

	if (!properties_find_header(properties, name, &field) || (field.kind != WIRE_STRING && field.kind != WIRE_BYTES))
		return WIRE_ABSENT;
	return (WireBytes){field.value.string.data, field.value.string.len};
}

bool
trace_context_from_properties(const WireProperties *properties, TraceContext *context)
{
	WireBytes traceparent = encoded_header(properties, HEADER_TRACEPARENT);

	return traceparent.data != NULL &&
	       trace_context_parse(traceparent, encoded_header(properties, HEADER_TRACESTATE), context);
}

bool
trace_context_is_sampled(const TraceContext *context)
{
	return (flags_of(context->traceparent) & FLAG_SAMPLED) != 0;
}

TraceContext
trace_context_unsampled(TraceContext context)
{
	context.traceparent[FLAGS_AT + 1] = hex_digits[flags_of(context.traceparent) & ~FLAG_SAMPLED];
	return context;
}

/* Write 16 hexadecimal digits.  An id of zero is invalid. */
static void
put_id(char *digits, uint64 id)
{
	id = Max(id, 1);
	for (int i = SPAN_ID_LEN - 1; i >= 0; i--, id >>= 4)
		digits[i] = hex_digits[id & 0xf];
}

uint64
trace_random_id(void)
{
	return pg_prng_uint64(&pg_global_prng_state);
}

TraceContext
trace_context_child(const TraceContext *parent, uint64 span_id)
{
	TraceContext child = {"00-00000000000000000000000000000000-0000000000000000-01"};

	if (parent != NULL)
		child = *parent;
	else
	{
		put_id(child.traceparent + TRACE_ID_AT, trace_random_id());
		put_id(child.traceparent + TRACE_ID_AT + SPAN_ID_LEN, trace_random_id());
	}
	put_id(child.traceparent + SPAN_ID_AT, span_id);
	return child;
}

void
trace_context_activate(const TraceContext *context)
{
	active = context;
}

bool
trace_context_current(TraceContext *context)
{
	if (acemq_traceparent[0] != '\0' &&
	    trace_context_parse(wire_bytes(acemq_traceparent), wire_bytes(acemq_tracestate), context))
		return true;
	if (active != NULL)
		*context = *active;
	return active != NULL;
}

void
trace_context_apply(WireProperties *properties)
{
	TraceContext context;
	WireTable headers = {0};

	if (!trace_context_current(&context))
		return;
	wire_table_add_string(&headers, HEADER_TRACEPARENT, context.traceparent);
	if (context.tracestate.data != NULL)
		wire_table_add_string(&headers, HEADER_TRACESTATE, pnstrdup(context.tracestate.data, context.tracestate.len));
	else
		properties_remove_header(properties, HEADER_TRACESTATE);
	properties_set_headers(properties, &headers);
}

void
trace_context_replace(WireTable *headers, const TraceContext *context)
{
	WireField *field = unconstify(WireField *, wire_table_find(headers, HEADER_TRACEPARENT));

	field->value.string.data = pstrdup(context->traceparent);
	field->value.string.len = TRACEPARENT_LEN;
}
