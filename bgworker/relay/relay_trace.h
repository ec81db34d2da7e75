/*
 * relay_trace.h
 *		The publish spans of the relay.
 */
#ifndef ACEMQ_RELAY_TRACE_H
#define ACEMQ_RELAY_TRACE_H

#include "table/outbox_row.h"

/* If the row has a span, name it in the traceparent that is about to be sent: in the headers or the properties. */
extern void publish_span_inject(const OutboxRow *row, WireTable *headers, WireBytes *encoded);

/* Write the span of this attempt, if the row has one.  `error` is NULL unless the attempt has failed. */
extern void publish_span_end(const OutboxRow *row, const char *outcome, const char *error);

#endif /* ACEMQ_RELAY_TRACE_H */
