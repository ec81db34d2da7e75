/*
 * endpoint_judge.h
 *		What an endpoint's answer means for its message, and whether the endpoint is down.
 */
#ifndef ACEMQ_ENDPOINT_JUDGE_H
#define ACEMQ_ENDPOINT_JUDGE_H

#include "endpoint_check.h"
#include "receiver/delivery.h"
#include "verdict/attempt.h"

/* What becomes of a message that was not accepted. */
typedef struct Judgement
{
	Verdict verdict;
	const char *reason;
	int64 delay_us;   /* of a postponement or a repeat */
	bool slows;       /* see JobResult */
	bool may_be_done; /* of a reject: the answer was a success, but not 204 */
} Judgement;

/* ---- before a request ---- */

/* Why the endpoint of this job must get no request now, or NULL. */
extern const char *judge_must_rest(const JobHeader *job);
/* If it is down, checks must pass before it gets a message. */
extern bool judge_is_down(const JobHeader *job);
/* Take the checks that came before any message.  Returns why the endpoint is down, or NULL. */
extern const char *judge_first_checks(const JobHeader *job, const Checks *checks);

/* ---- after a request ---- */

/* The request that began then has got 204. */
extern void judge_note_accepted(const JobHeader *job, TimestampTz posted_at);
/* Must checks follow this other answer?  If so, *ending says which. */
extern bool judge_needs_checks(const JobHeader *job, const Answer *answer, SeriesEnd *ending);
/* `checks` is NULL if none were needed. */
extern Judgement judge_refusal(Delivery *delivery, const Answer *answer, const Checks *checks);

#endif /* ACEMQ_ENDPOINT_JUDGE_H */
