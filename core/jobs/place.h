/*
 * place.h
 *		Describes a message that keeps its place in the database.
 *
 * Except for place_rule(), call these inside the transaction of a store.
 */
#ifndef ACEMQ_PLACE_H
#define ACEMQ_PLACE_H

#include "job.h"
#include "message/selector.h"

#include "lib/stringinfo.h"

/* Text is in the database encoding. */
typedef struct Place
{
	const Job *job;
	const Received *message;
	const char *queue; /* that it has come from */
	uint64 lane;
	const Selector *ordered_by;
	const Selector *key;     /* of its idempotency key, or NULL */
	const char *request_key; /* the one that an endpoint was sent, or NULL */
	int32 retries;
	int64 delay_us;
	const char *error; /* of its last attempt, or NULL */
	int sqlerrcode;
} Place;

/*
 * ConsumerSpec.lane_rule.  The hosts hash some keys differently, so each passes a name of its own.
 * `key` and `scope` are the options for idempotency keys, which rows get anew when they are sorted.
 */
extern int32 place_rule(const char *host, const char *ordered_by, const char *key, const char *scope);

/* Add a message to an array in a request of held_store_write(), and its binary values to `bytes`. */
extern void place_put_message(StringInfo request, StringInfo bytes, const Place *place);

/* Add the member ordering_key to an object, if the message has one. */
extern void place_put_ordering_key(StringInfo json, const Selector *ordered_by, const Received *message);

/* The same for the member key, which is its idempotency key without the scope. */
extern void place_put_key(StringInfo json, const Selector *key, const Received *message);

/* Add the members that Copy.facts has for an ordered consumer's dead letter. */
extern void place_put_dead_letter(StringInfo json, const JobHeader *job, const Selector *ordered_by,
                                  const Received *message, bool holds_key);

#endif /* ACEMQ_PLACE_H */
