/*
 * admit.h
 *		Which messages the handler gets: those that are new and readable.
 */
#ifndef ACEMQ_ADMIT_H
#define ACEMQ_ADMIT_H

#include "idempotency/idempotency_table.h"
#include "message/content.h"
#include "verdict/attempt.h"

/* What the messages of one transaction share.  Set `memory`, and zero the rest. */
typedef struct Admission
{
	MemoryContext memory;  /* lasts until admit_end() */
	IdempotencyTable keys; /* opened for the first key */
	bool ran_user_code;    /* a shared claim-check store: its errors count like the handler's */
	bool was_unsure;       /* of a version, so the check has read a deploy that may be newer than the definition */
	bool checked_schema;   /* the consumer's timeout is running, and counts like the handler's */
	bool position_refused; /* a stream reader has been here before, so no other message may follow */
	const JobHeader *last; /* a stream reader's last message, unless that is the first */

	/* Of a consumer that keeps its dead letters in the table. */
	const char *consumer;
	struct ArrayBuildState *new_keys;
} Admission;

/* Record the key of a batch's first message and read its content.  The attempt's verdict says how that ended. */
extern void admit_first(Admission *admission, Attempt *attempt, Content *content);

/*
 * The same for a later message, whose verdict can only be accept or duplicate.
 * False if it would get another: then nothing was written, and the batch must end before it.
 */
extern bool admit_next(Admission *admission, Attempt *attempt, Content *content);

/* Before the handler is called. */
extern void admit_end(Admission *admission);

#endif /* ACEMQ_ADMIT_H */
