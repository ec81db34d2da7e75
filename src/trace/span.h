/*
 * span.h
 *		Writing a finished span, with the names and attributes of the AceMQ libraries.
 *
 * Call span_open(), add the span's attributes, then its events, each followed by
 * its own attributes, and call span_close().  Text is UTF-8; other bytes become
 * question marks.  It needs no transaction, and allocates in the current context.
 */
#ifndef ACEMQ_SPAN_H
#define ACEMQ_SPAN_H

#include "span_buffer.h"
#include "trace/trace_context.h"

/* The values are OTLP's span kinds. */
typedef enum SpanKind
{
	SPAN_REQUEST = 3,
	SPAN_PUBLISH = 4,
	SPAN_PROCESS = 5
} SpanKind;

typedef struct Span
{
	SpanKind kind;
	const TraceContext *context;
	const TraceContext *parent; /* NULL: none */
	const TraceContext *links;
	int nlinks;
	TimestampTz start;
	const char *destination;
	bool is_reply; /* its destination is usually random, so the span is not named after it */
	const char *outcome;

	/* Of its message; what is absent is left out. */
	WireBytes message_id;
	WireBytes correlation_id;
	WireBytes type;

	TimestampTz end; /* set by span_open() */

	/* private */
	StringInfoData json;
	bool has_events;
} Span;

/* The span ends now. */
extern void span_open(Span *span);

extern void span_add_text(Span *span, const char *key, const char *value);
extern void span_add_int(Span *span, const char *key, int64 value);
extern void span_add_event(Span *span, const char *name);

/* An event about the span's message.  It repeats the destination, and has the reason unless that is NULL. */
extern void span_add_message_event(Span *span, const char *name, const char *reason);

/* Hand it to the exporter.  An error status is described by the outcome. */
extern void span_close(Span *span, bool is_error);

#endif /* ACEMQ_SPAN_H */
