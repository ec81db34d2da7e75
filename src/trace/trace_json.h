/*
 * trace_json.h
 *		W3C trace context in headers that are given as jsonb.
 */
#ifndef ACEMQ_TRACE_JSON_H
#define ACEMQ_TRACE_JSON_H

#include "trace/trace_context.h"

#include "utils/jsonb.h"

/* As trace_context_parse().  `headers` may be NULL. */
[[nodiscard]] extern bool trace_context_from_json(Jsonb *headers, TraceContext *context);

#endif /* ACEMQ_TRACE_JSON_H */
