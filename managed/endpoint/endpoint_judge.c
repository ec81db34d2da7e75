/*
 * endpoint_judge.c
 *		What an endpoint's answer means for its message, and whether the endpoint is down.
 *
 * Only 204 accepts a message.  Most other statuses do not say whose fault the failure is: a
 * missing route gives 404, and so does a missing row.  So they are followed by checks.  If those
 * all pass, the message is to blame.  If none does, the endpoint is down, and gets no message
 * until one passes.  In between, an instance behind a balancer is broken.
 *
 * 429 and 503 also slow the endpoint down: see throttle.c.  If a check gets one of them, a rate
 * limiter may stand in front of the route, or the message may have ended the application.  A
 * limiter lets the message pass once the pause is long enough.  So the message is repeated, and
 * only after FREE_REFUSALS does that count as an outage.
 */
#include "endpoint_judge.h"

#include "utils/hsearch.h"

#include "base/backoff.h"
#include "base/error_texts.h"
#include "base/text.h"
#include "receiver/throttle.h"
#include "retry_after.h"

/* So many double the pause between requests to about its maximum. */
#define FREE_REFUSALS 10

/* Between two tries of an endpoint that is down. */
#define RETRY_FIRST_MS 250
#define RETRY_MAX_MS   5000

/* So many series of checks must fail before a limiter's Retry-After delays the next one. */
#define FAILURES_BEFORE_REST 3

/* For so long, a status that a check has got is taken for the answer of a broken instance. */
#define SUSPECT_MS 10000

/* After a 401, other messages get this long to show that the secret is right. */
#define UNAUTHORIZED_DELAY_US 250000

/* A message that has stopped its consumer this often no longer keeps the later ones of its key in memory. */
#define STOPS_IN_PLACE 3

/* What is known of an endpoint's failures. */
typedef struct Health
{
	pg_uuid_t consumer;
	bool is_down;           /* no check of the last series has passed */
	int failures;           /* since it last gave a message a verdict */
	TimestampTz retry_at;   /* it gets no message before this */
	TimestampTz rest_until; /* and not even a check before this */
	char problem[CONSUMER_TEXT];
	int suspect_status; /* of the last check that has failed without showing that the endpoint is down */
	TimestampTz suspect_since;
	TimestampTz accepted_at; /* when the latest request began that has got 204 */
} Health;

/* ---- the endpoint ---- */

/* A new entry begins as zeros. */
static Health *
health_of(const JobHeader *job)
{
	static HTAB *all_health;
	HASHCTL control = {.keysize = sizeof(pg_uuid_t), .entrysize = sizeof(Health), .hcxt = TopMemoryContext};

	if (all_health == NULL)
		all_health = hash_create("health of endpoints", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	return hash_search(all_health, &job->consumer, HASH_ENTER, NULL);
}

/* The endpoint is down.  Calls that fail together count as one failure. */
static void
back_off(Health *health, const char *problem)
{
	text_clean(health->problem, sizeof(health->problem), problem, strlen(problem));
	if (GetCurrentTimestamp() < health->retry_at)
		return;
	health->failures++;
	health->retry_at = after_ms(backoff_delay_ms(Min(health->failures, 10), RETRY_FIRST_MS, RETRY_MAX_MS));
}

static void
suspect(Health *health, const Checks *checks)
{
	health->suspect_status = checks->failure.status;
	health->suspect_since = GetCurrentTimestamp();
}

/* If a balancer chooses at random, all checks of a series can miss the broken instance that earlier ones have found. */
static bool
is_suspect(const Health *health, const Answer *answer)
{
	return health->suspect_since != 0 && answer->status == health->suspect_status &&
	       !has_passed(health->suspect_since, SUSPECT_MS);
}

/* The checks of an endpoint that is down would starve it behind a limiter that counts its refusals. */
static void
rest_if_limited(Health *health, const Answer *answer)
{
	int64 limit_us = answer_limit_us(answer);

	if (limit_us > USECS_PER_SEC && health->failures >= FAILURES_BEFORE_REST)
		health->rest_until =
		    GetCurrentTimestamp() + throttle_rest_us(limit_us, health->failures - FAILURES_BEFORE_REST);
}

static void
note_checks(Health *health, const Checks *checks)
{
	if (checks->passed == 0)
		back_off(health, endpoint_checks_problem(checks));
	else if (health->is_down)
		health->retry_at = 0;
	health->is_down = checks->passed == 0;
	if (health->is_down)
		rest_if_limited(health, &checks->failure);
	if (checks->passed > 0 && checks->failed > 0)
		suspect(health, checks);
}

const char *
judge_must_rest(const JobHeader *job)
{
	const Health *health = health_of(job);

	/* The receiver spaces out its own checks. */
	TimestampTz until = job->kind == JOB_CHECK ? health->rest_until : Max(health->rest_until, health->retry_at);

	return GetCurrentTimestamp() < until ? pstrdup(health->problem) : NULL;
}

bool
judge_is_down(const JobHeader *job)
{
	return health_of(job)->is_down;
}

const char *
judge_first_checks(const JobHeader *job, const Checks *checks)
{
	Health *health = health_of(job);

	note_checks(health, checks);
	return health->is_down ? pstrdup(health->problem) : NULL;
}

void
judge_note_accepted(const JobHeader *job, TimestampTz posted_at)
{
	Health *health = health_of(job);

	health->failures = 0;
	health->accepted_at = Max(health->accepted_at, posted_at);
}

/* ---- the message ---- */

/* Some rate limiters add Retry-After to every answer, so it counts only with these statuses. */
static bool
is_postponement(const Answer *answer)
{
	if (answer->status == HTTP_CONFLICT || answer->status == HTTP_UNAVAILABLE)
		return answer->retry_after_ms > 0;
	return answer->status == HTTP_TOO_MANY_REQUESTS;
}

/*
 * If several relays share a limit, a long pause does not ensure that a message passes.  So one
 * that is itself refused gets as many refusals again after its free outage, before it loses an attempt.
 */
static bool
has_free_refusals(const JobHeader *job, const Answer *answer)
{
	return job->refusals < (job->repeats > 0 && answer_is_busy(answer) ? 2 * FREE_REFUSALS : FREE_REFUSALS);
}

bool
judge_needs_checks(const JobHeader *job, const Answer *answer, SeriesEnd *ending)
{
	*ending =
	    (SeriesEnd){.ends_when_busy = has_free_refusals(job, answer), .ends_when_passed = is_postponement(answer)};

	/* No attempt is at stake in a postponement.  But the Retry-After of a maintenance page must not outlast the page. */
	if (is_postponement(answer))
		return answer->status == HTTP_UNAVAILABLE;
	return answer->status != HTTP_UNAUTHORIZED;
}

/* The endpoint is up, and has not accepted the message. */
static Judgement
judge_by_status(const Answer *answer)
{
	Judgement judgement = {VERDICT_RETRY, .reason = http_describe(answer), .slows = answer_is_busy(answer)};

	if (is_postponement(answer))
	{
		judgement.verdict = VERDICT_POSTPONE;
		judgement.delay_us = 1000 * Max(answer->retry_after_ms, RETRY_AFTER_MIN_MS);
	}
	else if (answer->status == HTTP_UNPROCESSABLE)
		judgement.verdict = VERDICT_REJECT;
	else if (answer->status / 100 == 2)
	{
		/* The work may be done, so do not repeat it.  But a page is more likely an error's, or another site's. */
		judgement.verdict = answer->is_page ? VERDICT_RETRY : VERDICT_REJECT;
		judgement.may_be_done = !answer->is_page;
		judgement.reason = psprintf(ERROR_TEXT_NOT_204 ", but %s", judgement.reason);
	}
	return judgement;
}

/* Checks say nothing about a 401, since they get it too.  But if other messages are accepted, the secret is right. */
static Judgement
judge_unauthorized(Delivery *delivery, const Answer *answer)
{
	TimestampTz previous = delivery->unauthorized_at;
	bool is_first = previous == 0;
	bool others_pass = !is_first && health_of(&delivery->job)->accepted_at >= previous;
	const char *reason = http_describe(answer);

	delivery->unauthorized_at = GetCurrentTimestamp();
	if (others_pass && !has_free_refusals(&delivery->job, answer))
		return (Judgement){VERDICT_RETRY, .reason = reason};
	if (others_pass || is_first)
		return (Judgement){VERDICT_REPEAT, .reason = reason, .delay_us = UNAUTHORIZED_DELAY_US, .slows = true};

	/* Its followers may fill the prefetch, so that no other key can pass.  This verdict moves them to the database. */
	if (delivery->stops >= STOPS_IN_PLACE && delivery->shares_key)
		return (Judgement){VERDICT_IN_PROGRESS, .reason = reason, .slows = true};
	reason = psprintf("the secrets or the clocks differ, or a login stands in front of the route: "
	                  "to a signed message %s",
	                  reason);
	return (Judgement){VERDICT_CANNOT_WORK, .reason = reason, .slows = true};
}

/* The answer may not be that of the route.  But the message may be what ends the application, so little is free. */
static Judgement
judge_outage(const JobHeader *job, const Answer *answer, const Checks *checks)
{
	Health *health = health_of(job);
	const Answer *last_refusal = checks->failed > 0 ? &checks->failure : answer;
	const char *reason = http_describe(answer);

	if (answer_is_busy(last_refusal) && has_free_refusals(job, answer))
	{
		if (checks->failed > 0)
			suspect(health, checks);
		return (Judgement){VERDICT_REPEAT, .reason = reason, .slows = true};
	}
	note_checks(health, checks);
	if (is_postponement(answer))
		return (Judgement){VERDICT_REPEAT, .reason = reason, .slows = true};
	if (job->repeats == 0)
		return (Judgement){VERDICT_REPEAT, .reason = reason};
	return (Judgement){VERDICT_RETRY, .reason = reason, .slows = answer_is_busy(answer)};
}

Judgement
judge_refusal(Delivery *delivery, const Answer *answer, const Checks *checks)
{
	Health *health = health_of(&delivery->job);

	if (answer->status == HTTP_UNAUTHORIZED)
		return judge_unauthorized(delivery, answer);
	if (checks != NULL)
	{
		bool is_up = is_postponement(answer) ? checks->passed > 0 : checks->failed == 0;

		if (!is_up || is_suspect(health, answer))
			return judge_outage(&delivery->job, answer, checks);
		note_checks(health, checks);
		health->failures = 0;
	}
	return judge_by_status(answer);
}
