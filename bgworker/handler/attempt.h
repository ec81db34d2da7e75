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
	VERDICT_STOP /* not the message's fault: the consumer cannot work */
} Verdict;

typedef struct Attempt
{
	const Job *job;
	Received message;
	const Definition *consumer; /* may be NULL with VERDICT_STOP */
	Verdict verdict;
	const char *cause;  /* of a reject or park: the fixed start of x-acemq-error */
	const char *reason; /* unless committed; database encoding */
	bool unkeyed;
} Attempt;

/* Outside a transaction; raises no error.  A JOB_CHECK gives VERDICT_ACCEPT or VERDICT_STOP. */
extern void attempt_run(Attempt *attempt, const Job *job);

/* A copy of text of this database with at most so many bytes, and only whole, valid characters. */
extern char *log_text_clip(const char *text, int limit);

/* Received bytes in double quotes, clipped, as printable ASCII.  Needs no transaction. */
extern char *log_text_quote(WireBytes bytes);

#endif /* ACEMQ_ATTEMPT_H */
