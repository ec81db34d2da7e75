/*
 * trace_context.h
 *		W3C trace context: the headers traceparent and tracestate.
 *
 * Nothing here needs a transaction, and no value raises an error.
 */
#ifndef ACEMQ_TRACE_CONTEXT_H
#define ACEMQ_TRACE_CONTEXT_H

#include "wire/properties.h"

#define HEADER_TRACEPARENT "traceparent"
#define HEADER_TRACESTATE  "tracestate"

/* Positions in "00-<trace id>-<span id>-<flags>". */
#define TRACE_ID_AT     3
#define TRACE_ID_LEN    32
#define SPAN_ID_AT      36
#define SPAN_ID_LEN     16
#define TRACEPARENT_LEN 55

typedef struct TraceContext
{
	char traceparent[TRACEPARENT_LEN + 1]; /* valid, and of version 00 */
	WireBytes tracestate;                  /* valid or absent; points into what was parsed */
} TraceContext;

/* False if the traceparent is absent or invalid.  An invalid tracestate is left out. */
[[nodiscard]] extern bool trace_context_parse(WireBytes traceparent, WireBytes tracestate, TraceContext *context);

/* The same for a message's encoded headers. */
[[nodiscard]] extern bool trace_context_from_properties(const WireProperties *properties, TraceContext *context);

extern bool trace_context_is_sampled(const TraceContext *context);
extern TraceContext trace_context_unsampled(TraceContext context);

/* The context of a span with this id.  Without a parent, the span begins a new, sampled trace. */
extern TraceContext trace_context_child(const TraceContext *parent, uint64 span_id);
extern uint64 trace_random_id(void);

/* Set the span that this process is working in, or NULL.  It is not copied. */
extern void trace_context_activate(const TraceContext *context);

/* The context for a message that is added now: the session's settings, else the active span.  False: none. */
[[nodiscard]] extern bool trace_context_current(TraceContext *context);

/* Put the current context, if there is one, in place of the one in these headers. */
extern void trace_context_apply(WireProperties *properties);

/* Change the value of the header traceparent in a table that has one. */
extern void trace_context_replace(WireTable *headers, const TraceContext *context);

#endif /* ACEMQ_TRACE_CONTEXT_H */
