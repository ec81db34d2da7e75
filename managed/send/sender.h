/*
 * sender.h
 *		Lease rows of the outbox, publish them and report the outcomes.
 */
#ifndef ACEMQ_SENDER_H
#define ACEMQ_SENDER_H

#include "link/publisher.h"

typedef struct SenderOptions
{
	const char *name;  /* holder of the leases */
	const char *lease; /* an SQL interval */
	int lease_ms;
	int poll_ms;
	AcemqSlot *slot; /* for counters */
	Link *link;      /* the caller connects it */
	Publisher *publisher;
} SenderOptions;

extern void sender_init(const SenderOptions *given);

/*
 * A bounded amount of work.  Unless `active`, it only settles what it holds.
 * `bookmark` is from the last heartbeat, or NULL.  True: call again at once.
 */
extern bool sender_step(bool active, const char *bookmark);
/* When it polls or reports next, or the applier that it may wait for goes on; 0: never. */
extern TimestampTz sender_next_deadline(void);

/* The rows that are leased and not yet reported: how many, and an array literal of their ids. */
extern int sender_count(void);
extern const char *sender_ids(void);
/* The answer to a renewal of those leases: all of them last until then.  0: one is lost. */
extern void sender_renewed(TimestampTz until);

/* Since when claims or reports fail, or wait for declarations; 0: they do not. */
extern TimestampTz sender_stuck_since(void);
/* The id of the oldest message in flight if it has waited so long for its confirm, else NULL. */
extern const char *sender_unconfirmed(int ms);

#endif /* ACEMQ_SENDER_H */
