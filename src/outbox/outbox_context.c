/*
 * outbox_context.c
 *		Correlation, causation and trace context of the message being handled.
 */
#include "outbox_context.h"

#include "utils/builtins.h"

static const OutboxContext *current = NULL;

void
outbox_context_set(const OutboxContext *context)
{
	current = context;
}

static bool
is_given(const char *value)
{
	return value != NULL && value[0] != '\0';
}

/* Append a key or a value to an object under construction. */
static void
push_string(JsonbParseState **state, JsonbIteratorToken token, const char *string)
{
	JsonbValue value = {.type = jbvString, .val.string = {(int) strlen(string), unconstify(char *, string)}};

	(void) pushJsonbValue(state, token, &value);
}

/* The current trace context as a JSON object. */
static Jsonb *
trace_headers(void)
{
	JsonbParseState *state = NULL;

	(void) pushJsonbValue(&state, WJB_BEGIN_OBJECT, NULL);
	push_string(&state, WJB_KEY, "traceparent");
	push_string(&state, WJB_VALUE, current->traceparent);
	if (is_given(current->tracestate))
	{
		push_string(&state, WJB_KEY, "tracestate");
		push_string(&state, WJB_VALUE, current->tracestate);
	}
	return JsonbValueToJsonb(pushJsonbValue(&state, WJB_END_OBJECT, NULL));
}

/* A tracestate belongs to its traceparent, so a caller who gives a traceparent inherits neither. */
static Jsonb *
with_trace_headers(Jsonb *headers)
{
	if (headers == NULL)
		return trace_headers();
	if (!JB_ROOT_IS_OBJECT(headers) ||
	    getKeyJsonValueFromContainer(&headers->root, "traceparent", strlen("traceparent"), NULL) != NULL)
		return headers;
	return DatumGetJsonbP(DirectFunctionCall2(jsonb_concat, JsonbPGetDatum(trace_headers()), JsonbPGetDatum(headers)));
}

void
outbox_context_inherit(OutboxMessage *message)
{
	if (current == NULL)
		return;
	if (message->correlation_id == NULL && is_given(current->correlation_id))
		message->correlation_id = cstring_to_text(current->correlation_id);
	if (message->causation_id == NULL && is_given(current->causation_id))
		message->causation_id = cstring_to_text(current->causation_id);
	if (is_given(current->traceparent))
		message->headers = with_trace_headers(message->headers);
}
