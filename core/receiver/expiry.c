/*
 * expiry.c
 *		When a delivered message expires.
 *
 * The broker expires a message only while it is in the queue, but a prefetched one
 * can wait much longer for its handler.  A delivery does not say how long it was
 * queued, so its expiration counts from the first time that we saw it.  That is
 * never too early, and needs no clock but ours.
 *
 * It would be too early if we took a message for an earlier one.  So only messages
 * with an id are remembered, and only until they are finished.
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
	int64 ms;
	TimestampTz at;
} Expiry;

static Expiry remembered[REMEMBERED];

TimestampTz
expiry_of(const WireProperties *properties, const JobHeader *job, bool redelivered)
{
	Expiry *expiry = &remembered[job->fingerprint % REMEMBERED];
	int64 ms;

	/* Zero means "only if a consumer takes it at once", which has happened. */
	if (!received_parse_integer(properties->expiration, &ms) || ms <= 0 || ms > MAX_EXPIRATION_MS)
		return 0;
	if (properties->message_id.len == 0)
		return TimestampTzPlusMilliseconds(job->received_at, ms);
	if (!redelivered || expiry->fingerprint != job->fingerprint || expiry->ms != ms)
		*expiry = (Expiry){job->fingerprint, ms, TimestampTzPlusMilliseconds(job->received_at, ms)};
	return expiry->at;
}

void
expiry_forget(const JobHeader *job)
{
	Expiry *expiry = &remembered[job->fingerprint % REMEMBERED];

	if (job->expires_at != 0 && expiry->fingerprint == job->fingerprint)
		expiry->fingerprint = 0;
}
