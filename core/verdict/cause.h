/*
 * cause.h
 *		Why an attempt has failed.
 *
 * The host states the cause where it knows it, and stores its name with the dead
 * letter or the stop.  What follows a failure depends on the cause and never on
 * the error's text, which a handler can choose.
 */
#ifndef ACEMQ_CAUSE_H
#define ACEMQ_CAUSE_H

#include "base/acemq.h"

typedef enum Cause
{
	CAUSE_NONE,

	/* A handler has decided. */
	CAUSE_FAILED, /* by an error, a timeout or acemq.retry() */
	CAUSE_POSTPONED,
	CAUSE_IN_PROGRESS, /* another handler had claimed its key */
	CAUSE_REJECTED,
	CAUSE_PARKED,

	/* acemq has refused it. */
	CAUSE_UNDECODABLE,
	CAUSE_CRASHED,
	CAUSE_EXPIRED,
	CAUSE_INVALID,  /* it breaks its schema */
	CAUSE_UNUSABLE, /* it lacks its key, its reply address or its routing slip */
	CAUSE_ID_CONFLICT,
	CAUSE_DISCARDED, /* a person has discarded a message with its key */
	CAUSE_NOT_204,   /* the endpoint's answer leaves open whether it has done the work */

	/* acemq has refused it, because the consumer cannot read it yet. */
	CAUSE_UNKNOWN_VERSION,
	CAUSE_DEFERRED
} Cause;

static inline bool
cause_is_refusal(Cause cause)
{
	return cause >= CAUSE_UNDECODABLE;
}

/* As acemq.dead_letter.cause has it; "" for none. */
extern const char *cause_name(Cause cause);

/* CAUSE_NONE if the name is NULL or no cause. */
extern Cause cause_of_name(const char *name);

/* The fixed start of x-acemq-error, if the cause allows no further attempt.  Otherwise NULL. */
extern const char *cause_heading(Cause cause);

#endif /* ACEMQ_CAUSE_H */
