/*
 * consumers.h
 *		The consumers that run as the program's login role.
 */
#ifndef ACEMQ_CONSUMERS_H
#define ACEMQ_CONSUMERS_H

#include "host/definitions.h"
#include "host/fence_state.h"
#include "stats/slot.h"
#include "verdict/definition.h"

/* What the database has last said besides the definitions. */
typedef struct ConsumerSetup
{
	FenceState fence;
	bool declaring; /* declarations are pending, perhaps those of a new consumer's queue */
	Oid message_type;
	const char *origin;
	int64 retention_us; /* of idempotency keys */
	int fewest_shared;  /* fewer calls are faster in a transaction each */
	WireTable subjects; /* those that have a JSON schema, as strings */
	int64 subjects_digest;
} ConsumerSetup;

/* `name` holds the leases.  If `required`, a role or an install that cannot consume is an error to log. */
extern void consumers_init(AcemqSlot *slot, const char *name, int lease_ms, int poll_ms, bool required);
/* Serve the role's endpoints too.  With a `sharing_problem`, they all stop for that reason while there are several. */
extern void consumers_serve_endpoints(const char *sharing_problem);
/* Poll the definitions and report the statistics, if it is time to.  True if it has polled. */
extern bool consumers_step(void);
/* 0 before the first step. */
extern TimestampTz consumers_next_deadline(void);
/* A definition is out of date. */
extern void consumers_poll_soon(void);
/* This process is changing a definition, so definitions_read() fails until the next poll. */
extern void consumers_forget(void);
/* After the receiver has shut down: the last report, and the release of the leases. */
extern void consumers_shutdown(void);

extern const ConsumerSetup *consumers_setup(void);
/* What the last poll has found, which the receiver may not have read yet.  Valid until the next consumers_step(). */
extern Definitions consumers_polled(void);
/* How long the leases last at least, from the beginning of a poll that has succeeded. */
extern int consumers_renewed_ms(void);

/* Valid until the next consumers_step().  NULL if it was dropped, or has changed since the job was assigned. */
extern const Definition *consumers_find(const JobHeader *job);

#endif /* ACEMQ_CONSUMERS_H */
