/*
 * process_span.h
 *		The span of the batch that this process is handling.
 */
#ifndef ACEMQ_PROCESS_SPAN_H
#define ACEMQ_PROCESS_SPAN_H

#include "batch.h"
#include "slip/slip_step.h"

/*
 * In the batch's transaction, once its messages are known.  If it gets a span,
 * messages that are added until process_span_end() are the span's children.
 */
extern void process_span_begin(const Batch *batch);

/* Before and after one of the calls that share a transaction.  Its span is written if that commits. */
extern void process_span_begin_call(Attempt *attempt);
extern void process_span_hold(Attempt *attempt);

/* The message may have ended a pipeline's run.  In its transaction. */
extern void process_span_note_run_end(const RunEnd *end);

/* The handler has raised this error. */
extern void process_span_note_error(const ErrorData *error);

/* The message gets no further attempt, for this cause.  In a transaction. */
extern void process_span_note_cause(const Attempt *attempt, const char *cause);

/* Write the span, if one has begun.  `result` is that of any of the messages, or NULL if the batch is split. */
extern void process_span_end(const Batch *batch, const JobResult *result);

#endif /* ACEMQ_PROCESS_SPAN_H */
