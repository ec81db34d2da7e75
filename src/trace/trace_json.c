/*
 * trace_json.c
 *		W3C trace context in headers that are given as jsonb.
 */
#include "trace_json.h"

static WireBytes
json_header(Jsonb *headers, const char *name)
{
	JsonbValue value;

	if (getKeyJsonValueFromContainer(&headers->root, name, (int) strlen(name), &value) == NULL ||
	    value.type != jbvString)
		return WIRE_ABSENT;
	return (WireBytes){value.val.string.val, value.val.string.len};
}

bool
trace_context_from_json(Jsonb *headers, TraceContext *context)
{
	return headers != NULL && JB_ROOT_IS_OBJECT(headers) &&
	       trace_context_parse(json_header(headers, HEADER_TRACEPARENT), json_header(headers, HEADER_TRACESTATE),
	                           context);
}
