/*
 * span_buffer.h
 *		Finished spans on their way from any process to the exporter.
 */
#ifndef ACEMQ_SPAN_BUFFER_H
#define ACEMQ_SPAN_BUFFER_H

#include "base/acemq.h"

#include "datatype/timestamp.h"
#include "lib/stringinfo.h"

/* Of the whole server, since its start. */
typedef struct SpanStats
{
	pid_t exporter_pid; /* 0: none runs */
	int64 exported;
	int64 dropped;
	TimestampTz dropped_at; /* when the last one was; 0: never */
	char error[512];        /* why the last request failed, in UTF-8; empty if it succeeded */
} SpanStats;

/* From _PG_init while preloading. */
extern void span_buffer_init(void);

/* Is an endpoint set, on a server that can run the exporter?  The other functions need the library preloaded. */
extern bool spans_are_exported(void);

/* Append a span in OTLP's JSON, or count it as dropped.  Never waits for the exporter. */
extern void span_buffer_add(const char *span, int len);

extern SpanStats span_buffer_stats(void);

/* ---- for the exporter ---- */

/* Become the exporter until this process exits.  False if there is one. */
[[nodiscard]] extern bool span_buffer_attach(void);

/* Move all spans into the body of an export request.  False if there are none. */
extern bool span_buffer_take(StringInfo request);

/* Count the spans that were taken: at most `lost` of them as dropped, the rest as exported. */
extern void span_buffer_settle(int64 lost);

extern void span_buffer_set_error(const char *error);

#endif /* ACEMQ_SPAN_BUFFER_H */
