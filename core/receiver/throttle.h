/*
 * throttle.h
 *		How long an endpoint gets no request after it has asked for fewer.
 */
#ifndef ACEMQ_THROTTLE_H
#define ACEMQ_THROTTLE_H

#include "base/acemq.h"

#include "utils/timestamp.h"

/* It begins as zeros.  Only throttle.c writes it. */
typedef struct Throttle
{
	int64 pause_us;         /* between two jobs; 0: none */
	TimestampTz rest_until; /* no job begins before this */

	/* Of the refusals since the endpoint has last taken a request. */
	int64 limit_us;         /* the longest Retry-After */
	TimestampTz refused_at; /* the latest one */
	int early;              /* how many in a row have followed each other within limit_us, at the longest pause */
	int rests;
} Throttle;

/* A request was refused.  `limit_us` is the Retry-After of a 429, or else 0. */
extern void throttle_slow_down(Throttle *throttle, int64 limit_us, TimestampTz now);
/* A request has got any other answer. */
extern void throttle_speed_up(Throttle *throttle);

/* The wait that lets a limiter forget the requests which it has refused with that Retry-After. */
extern int64 throttle_rest_us(int64 limit_us, int rests);

/* Are requests so far apart that even a small backlog takes minutes? */
extern bool throttle_is_tight(int64 pause_us);

#endif /* ACEMQ_THROTTLE_H */
