/*
 * attempt.h
 *		One attempt at a message: its key, the handler's work and what the
 *		handler sends, in one transaction.
 */
#ifndef ACEMQ_ATTEMPT_H
#define ACEMQ_ATTEMPT_H

#include "definition.h"

typedef enum Verdict
{
	/* committed */
	VERDICT_ACCEPT,
	VERDICT_DUPLICATE,

	/* rolled back */
	VERDICT_IN_PROGRESS,
	VERDICT_RETRY,
	VERDICT_REJECT,
	VERDICT_PARK,
	VERDICT_NOT_RUN, /* this session is outdated */
	VERDICT_REPEAT,  /* it overlapped a migration: the receiver is to send it again */
	VERDICT_STOP     /* not the message's fault: the consumer cannot work */
} Verdict;

typedef struct Attempt
{
	const Job *job;
	TimestampTz began;
	Received message;
	const Definition *consumer; /* may be NULL with the last three verdicts */
	Verdict verdict;
	const char *cause;  /* of a reject or park: the fixed start of x-acemq-error */
	const char *reason; /* unless committed; database encoding */
	bool unkeyed;
} Attempt;

/* Outside a transaction; raises no error.  A JOB_CHECK gives VERDICT_ACCEPT or one of the last three. */
extern void attempt_run(Attempt *attempt, const Job *job);

/* Is this error a conflict with another transaction, so that a repetition may succeed? */
extern bool is_conflict(const ErrorData *error);

/* A copy of text of this database with at most so many bytes, and only whole, valid characters. */
extern char *log_text_clip(const char *text, int limit);

/* Received bytes in double quotes, clipped, as printable ASCII.  Needs no transaction. */
extern char *log_text_quote(WireBytes bytes);

#endif /* ACEMQ_ATTEMPT_H */
