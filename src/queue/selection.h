/*
 * selection.h
 *		Which messages of a queue a replay, resend or discard applies to.
 */
#ifndef ACEMQ_SELECTION_H
#define ACEMQ_SELECTION_H

#include "message/received.h"

#include "fmgr.h"

/* A message is selected if it meets every condition that is set. */
typedef struct Selection
{
	const char **ids; /* sorted, in the database encoding */
	int id_count;
	text *error_like;
	FmgrInfo *filter;
} Selection;

/* Set conditions from the function's arguments at these positions.  A default sets none, and a null is refused. */
extern void selection_read_ids(Selection *selection, FunctionCallInfo fcinfo, int ids);
extern void selection_read_tests(Selection *selection, FunctionCallInfo fcinfo, int error_like, int filter);

/* The argument `max_messages`; PG_INT64_MAX by default. */
extern int64 arg_max_messages(FunctionCallInfo fcinfo, int n);

extern bool selection_has_condition(const Selection *selection);

/* May run the caller's filter.  `queue` is in the database encoding. */
extern bool selection_matches(const Selection *selection, const Received *message, const char *queue, bool redelivered);

#endif /* ACEMQ_SELECTION_H */
