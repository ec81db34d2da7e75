/*
 * expiry.c
 *		When a delivered message expires.
 *
 * The broker expires a message only while it is in the queue, but a prefetched one
 * can wait much longer for its handler.  A delivery does not say how long it was
 * queued, so its expiration counts from the first time that we saw it.  That is
 * never too early, and needs no clock but ours.
 */
#include "expiry.h"

#include "message/received.h"

#include "utils/timestamp.h"

/* Messages may displace each other.  One that is forgotten counts from its next delivery. */
#define REMEMBERED 65521

/* Keeps the sum in range.  RabbitMQ accepts ten years. */
#define MAX_EXPIRATION_MS ((int64) 100 * SECS_PER_YEAR * 1000)

typedef struct Expiry
{
	uint64 fingerprint;
	TimestampTz at;
} Expiry;

static Expiry remembered[REMEMBERED];

TimestampTz
expiry_of(WireBytes expiration, const JobHeader *job, bool redelivered)
{
	Expiry *expiry = &remembered[job->fingerprint % REMEMBERED];
	int64 ms;

	/* Zero means "only if a consumer takes it at once", which has happened. */
	if (!received_parse_integer(expiration, &ms) || ms <= 0 || ms > MAX_EXPIRATION_MS)
		return 0;
	if (!redelivered || expiry->fingerprint != job->fingerprint)
		*expiry = (Expiry){job->fingerprint, TimestampTzPlusMilliseconds(job->received_at, ms)};
	return expiry->at;
}
