/*
 * blame.h
 *		Whose fault a failed call of a handler is, and what follows from that.
 */
#ifndef ACEMQ_BLAME_H
#define ACEMQ_BLAME_H

#include "base/acemq.h"

/* How often a transaction is repeated after a conflict. */
#define MAX_CONFLICT_REPEATS 100

/*
 * How often a message is sent again because of a lock or a migration.  With the default
 * timeout it waits for a lock for about 10 minutes.  Calls that have succeeded are counted
 * apart, so that the one which finally gets a migration's lock is still repeated.
 */
#define MAX_OVERLAPS 20

/* What a host knows of a failed call.  For a batch of several messages, only the first five matter. */
typedef struct FailureFacts
{
	int sqlerrcode;
	int messages;         /* in the transaction */
	bool waited_for_lock; /* on a table or row, for most of its time */
	int suspect;          /* if each message has a call: the position, from 1, of the one that failed; else 0 */
	bool is_view;         /* the consumer of a published view */

	bool session_outdated; /* the session may have cached something that DDL has changed since */
	bool met_migration;    /* DDL that may explain the failure has committed during the call */
	bool consumer_broken;  /* the handler was not reached, or cannot be called any more */
	bool handler_replaced; /* its name now stands for another function */

	int overlaps;      /* earlier results of BLAME_LOCK and BLAME_MIGRATION for this message */
	int conflicts;     /* results of BLAME_CONFLICT in a row, just before this failure */
	int64 conflict_us; /* the time that those have taken */
	int64 timeout_us;  /* of the consumer */
} FailureFacts;

typedef enum Culprit
{
	BLAME_BATCH,     /* not known yet: split the batch */
	BLAME_CONFLICT,  /* another transaction: repeat the call */
	BLAME_LOCK,      /* the holder of a lock: have the receiver send the message again */
	BLAME_MIGRATION, /* likewise */
	BLAME_CONSUMER,  /* stop it */
	BLAME_MESSAGE    /* only this costs an attempt */
} Culprit;

typedef struct Blame
{
	Culprit culprit;
	int64 delay_us; /* before the next call; after a conflict, the upper end of a random pause */

	/* Of BLAME_BATCH. */
	int batch_limit; /* the size of its parts */
	bool deadlock;
	bool size_matters; /* later batches may be made smaller because of this failure */
	int suspect;       /* the position of a message that is to run alone, or 0 */
	int cleared;       /* so many messages at the beginning stay together */
} Blame;

/* A pure function. */
extern Blame blame_failure(const FailureFacts *facts);

/* After BLAME_BATCH: the size of the part for the message at this position, from 1. */
extern int blame_part_limit(const Blame *blame, int position);

/* Is it a conflict with another transaction, so that a repetition may succeed? */
extern bool is_conflict_code(int sqlerrcode);

#endif /* ACEMQ_BLAME_H */
