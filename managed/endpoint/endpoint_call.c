/*
 * endpoint_call.c
 *		One job of an endpoint, from reading its message to its verdict.
 *
 * Only the answer 204 accepts a message.  Any other status does not say whose fault the
 * failure is: a missing route gives 404, and so does a missing row.  So it is followed by
 * checks.  If they all pass, the message is to blame.  If none does, the endpoint is down,
 * and gets no message until one passes.  In between, an instance behind a balancer is broken.
 */
#include "endpoint_call.h"

#include "common/hashfn.h"
#include "utils/hsearch.h"

#include "base/text.h"
#include "consumer/consumers.h"
#include "consumer/message_value.h"
#include "handler/call.h"
#include "request_key.h"
#include "verdict/verdict.h"
#include "wire/label.h"

#define HTTP_NO_CONTENT    204
#define HTTP_UNPROCESSABLE 422

/* After so long, another process may have confirmed the key, or the consumer may have been paused. */
#define STALE_MS 250

/* Before a job is run again because the database could not be asked, or the definition was out of date. */
#define OUTAGE_PAUSE_US  250000
#define CHANGED_PAUSE_US 20000

/* Between two tries of an endpoint that cannot work. */
#define RETRY_FIRST_MS 250
#define RETRY_MAX_MS   5000

/* For so long, a status that a check has got is taken for the answer of a broken instance. */
#define SUSPECT_MS 10000

#define MAX_POSTPONE_S SECS_PER_DAY

/*
 * The calls in this process that have one key.  The database knows nothing of a running call, unless the
 * application claims its key.  So they take turns, and each looks the key up again after another's turn.
 */
typedef struct Twins
{
	uint64 hash;
	int calls;
	bool is_posted; /* one of them, whose result has not been taken */
	uint64 posted;
} Twins;

/* What is known of an endpoint's failures. */
typedef struct Health
{
	pg_uuid_t consumer;
	bool is_down;         /* no check of the last series has passed */
	int failures;         /* since it last gave a message a verdict */
	TimestampTz retry_at; /* it gets no message before this */
	char problem[CONSUMER_TEXT];
	int suspect_status; /* of the last check that has failed while others passed */
	TimestampTz suspect_since;
} Health;

/* ---- what the calls know of each other ---- */

/* The entry of a hash table, whose other members begin as zeros. */
static void *
enter(HTAB **table, const void *key, Size key_size, Size entry_size)
{
	HASHCTL control = {.keysize = key_size, .entrysize = entry_size, .hcxt = TopMemoryContext};

	if (*table == NULL)
		*table = hash_create("endpoints", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	return hash_search(*table, key, HASH_ENTER, NULL);
}

static HTAB *all_twins;
static HTAB *all_health;

static Health *
health_of(const EndpointCall *call)
{
	return enter(&all_health, &call->delivery->job.consumer, sizeof(pg_uuid_t), sizeof(Health));
}

static void
join_twins(EndpointCall *call)
{
	const char *scope = call->attempt->consumer->scope;
	uint64 seed = hash_bytes_extended((const unsigned char *) scope, (int) strlen(scope), 0);
	uint64 hash = hash_bytes_extended((const unsigned char *) call->key, (int) strlen(call->key), seed);

	call->twins = enter(&all_twins, &hash, sizeof(hash), sizeof(Twins));
	call->twins->calls++;
	call->twins_posted = call->twins->posted;
}

static void
leave_twins(EndpointCall *call)
{
	Twins *twins = call->twins;

	if (twins == NULL)
		return;
	if (call->was_posted)
	{
		twins->is_posted = false;
		twins->posted++;
	}
	if (--twins->calls == 0)
		(void) hash_search(all_twins, &twins->hash, HASH_REMOVE, NULL);
	call->twins = NULL;
}

/* ---- stages ---- */

static void
set_stage(EndpointCall *call, Stage stage)
{
	call->stage = stage;
	call->stage_since = GetCurrentTimestamp();
}

static void
end(EndpointCall *call, Verdict verdict, const char *cause, const char *reason)
{
	attempt_decide(call->attempt, verdict, cause, reason);
	set_stage(call, STAGE_ENDED);
}

/* The message has failed by its own fault. */
static void
fail(EndpointCall *call, Verdict verdict, const char *cause, const char *reason)
{
	end(call, verdict, cause, reason);
	call_log_failure(call->attempt);
}

static void
await_new_definition(EndpointCall *call)
{
	consumers_poll_soon();
	call->pause_us = CHANGED_PAUSE_US;
	end(call, VERDICT_NOT_RUN, NULL, NULL);
}

EndpointCall *
endpoint_call_create(Delivery *delivery)
{
	EndpointCall *call = MemoryContextAllocZero(TopMemoryContext, sizeof(EndpointCall));

	call->delivery = delivery;
	call->memory = AllocSetContextCreate(TopMemoryContext, "endpoint call", ALLOCSET_SMALL_SIZES);
	return call;
}

void
endpoint_call_free(EndpointCall *call)
{
	if (call->awaited_at != NULL)
		*call->awaited_at = NULL;
	leave_twins(call);
	delivery_unload(call->delivery);
	MemoryContextDelete(call->memory);
	pfree(call);
}

/* ---- before the request ---- */

bool
endpoint_call_read(EndpointCall *call)
{
	MemoryContext caller;

	leave_twins(call);
	MemoryContextReset(call->memory);
	caller = MemoryContextSwitchTo(call->memory);
	call->attempt = call_read_message(call->delivery, &call->content, &call->key);
	call->key_type = call->key != NULL ? attempt_key_type(call->attempt) : NULL;
	call->absorbed = message_lookup_error();
	if (call->absorbed != NULL)
	{
		call->pause_us = OUTAGE_PAUSE_US;
		end(call, VERDICT_NOT_RUN, NULL, NULL);
	}
	else if (call->attempt->consumer == NULL)
		await_new_definition(call);
	else
		set_stage(call, call->delivery->job.kind == JOB_CHECK ? STAGE_ADMITTED : STAGE_ADMITTING);
	call->has_request_key =
	    call->stage == STAGE_ADMITTING && call->key == NULL && call->attempt->verdict == VERDICT_ACCEPT;
	if (call->has_request_key)
		call->key = request_key_of(call->delivery, &call->attempt->message);
	if (call->stage == STAGE_ADMITTING && call->key != NULL)
	{
		call->attempt->key = call_key_as_text(call->key);
		join_twins(call);
	}
	MemoryContextSwitchTo(caller);
	return call->stage == STAGE_ADMITTING;
}

static void
keep_request(EndpointCall *call, const Admission *admission)
{
	const Attempt *attempt = call->attempt;
	bool is_traced = trace_context_from_properties(&attempt->message.properties, &call->trace);

	call->request =
	    (Request){attempt->consumer->name, pstrdup(admission->request_id), parameter_copy(admission->request_body),
	              is_traced ? &call->trace : NULL, attempt->consumer->timeout / 1000};
}

/* As for a SQL handler, a duplicate is one whatever else is wrong with it. */
void
endpoint_call_take_admission(EndpointCall *call, const Admission *admission)
{
	MemoryContext caller = MemoryContextSwitchTo(call->memory);
	Attempt *attempt = call->attempt;

	set_stage(call, STAGE_ADMITTED);
	if (admission->state == NULL)
		await_new_definition(call);
	else if (strcmp(admission->state, "duplicate") == 0)
		attempt_decide(attempt, VERDICT_DUPLICATE, NULL, NULL);
	else if (strcmp(admission->state, "slow") == 0)
		attempt_decide(attempt, VERDICT_RETRY, NULL, admission->problem);
	else if (strcmp(admission->state, "invalid") == 0)
		attempt_decide(attempt, VERDICT_REJECT, CAUSE_UNUSABLE, pstrdup(admission->problem));
	else if (admission->problem != NULL && content_type_is_json(attempt->message.properties.content_type))
		attempt_decide(attempt, VERDICT_PARK, CAUSE_UNDECODABLE, pstrdup(admission->problem));
	else if (attempt->verdict == VERDICT_ACCEPT)
		keep_request(call, admission);
	MemoryContextSwitchTo(caller);
}

/* A check of the schema that has timed out is not repeated. */
void
endpoint_call_forget_if_stale(EndpointCall *call, TimestampTz now)
{
	if (call->stage == STAGE_ADMITTED && call->attempt->verdict != VERDICT_RETRY &&
	    now > TimestampTzPlusMilliseconds(call->stage_since, STALE_MS))
		set_stage(call, STAGE_NEW);
}

static void
begin_checks(EndpointCall *call, HttpClient *client, Stage stage)
{
	const Definition *consumer = call->attempt->consumer;

	endpoint_checks_start(&call->checks, client, consumer->name, consumer->timeout);
	set_stage(call, stage);
}

/* Post the message, unless something stands in the way. */
static void
begin(EndpointCall *call, HttpClient *client)
{
	const Health *health = health_of(call);
	bool is_check = call->delivery->job.kind == JOB_CHECK;
	Twins *twins = call->twins;

	/* The receiver spaces out its own checks of an endpoint that is down. */
	bool must_rest = GetCurrentTimestamp() < health->retry_at && !(is_check && health->is_down);

	if (twins != NULL && twins->is_posted)
		return;
	if (twins != NULL && twins->posted != call->twins_posted)
		set_stage(call, STAGE_NEW);
	else if (call->attempt->verdict != VERDICT_ACCEPT)
		set_stage(call, call->attempt->verdict == VERDICT_DUPLICATE ? STAGE_ACCEPTED : STAGE_ENDED);
	else if (must_rest)
		end(call, VERDICT_CANNOT_WORK, NULL, pstrdup(health->problem));
	else if (is_check || health->is_down)
		begin_checks(call, client, STAGE_CHECKING_FIRST);
	else
	{
		if (twins != NULL)
			twins->is_posted = true;
		call->was_posted = true;
		set_stage(call, STAGE_POSTING);
		http_post(client, &call->request);
	}
}

/* ---- answers ---- */

/* The endpoint cannot work.  Calls that fail together count as one failure. */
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
note_checks(Health *health, const Checks *checks)
{
	if (checks->passed == 0)
		back_off(health, endpoint_checks_problem(checks));
	else if (health->is_down)
		health->retry_at = 0;
	health->is_down = checks->passed == 0;
	if (checks->passed > 0 && checks->failed > 0)
	{
		health->suspect_status = checks->failure.status;
		health->suspect_since = GetCurrentTimestamp();
	}
}

static void
take_first_checks(EndpointCall *call)
{
	Health *health = health_of(call);

	note_checks(health, &call->checks);
	if (health->is_down)
		end(call, VERDICT_CANNOT_WORK, NULL, pstrdup(health->problem));
	else
		set_stage(call, call->delivery->job.kind == JOB_CHECK ? STAGE_ENDED : STAGE_NEW);
}

static void
take_answer(EndpointCall *call, HttpClient *client)
{
	call->answer = *http_answer(client);
	call->duration_us = GetCurrentTimestamp() - call->stage_since;
	if (call->answer.status != HTTP_NO_CONTENT)
	{
		begin_checks(call, client, STAGE_CHECKING_AFTER);
		return;
	}
	health_of(call)->failures = 0;
	set_stage(call, call->has_request_key ? STAGE_ENDED : STAGE_ACCEPTED);
}

/* If a balancer chooses at random, all checks of a series can miss the broken instance that earlier ones have found. */
static bool
has_met_outage(const EndpointCall *call, const Health *health)
{
	return call->checks.failed > 0 || (health->suspect_since != 0 && call->answer.status == health->suspect_status &&
	                                   !has_passed(health->suspect_since, SUSPECT_MS));
}

/* The message may be what ends the application, so only its first outage is free. */
static void
take_outage(EndpointCall *call)
{
	if (call->delivery->job.repeats > 0)
	{
		fail(call, VERDICT_RETRY, NULL, http_describe(&call->answer));
		return;
	}
	call->absorbed = http_describe(&call->answer);
	end(call, VERDICT_REPEAT, NULL, NULL);
}

/* The endpoint is up, and has not accepted the message. */
static void
take_refusal(EndpointCall *call)
{
	const Answer *answer = &call->answer;
	const char *reason = http_describe(answer);

	if (answer->retry_after_s >= 0)
	{
		call->attempt->delay_us = Min(Max(answer->retry_after_s, 1), MAX_POSTPONE_S) * USECS_PER_SEC;
		end(call, VERDICT_POSTPONE, NULL, reason);
	}
	else if (answer->status == HTTP_UNPROCESSABLE)
		fail(call, VERDICT_REJECT, CAUSE_REJECTED, reason);
	else if (answer->status / 100 != 2)
		fail(call, VERDICT_RETRY, NULL, reason);
	else
	{
		/* The work may be done, so do not repeat it.  But a page is more likely an error's, or another site's. */
		fail(call, answer->is_page ? VERDICT_RETRY : VERDICT_REJECT, CAUSE_UNUSABLE,
		     psprintf(ERROR_TEXT_NOT_204 ", but %s", reason));
	}
}

/* The checks after a failure have ended. */
static void
judge(EndpointCall *call)
{
	Health *health = health_of(call);

	note_checks(health, &call->checks);
	if (has_met_outage(call, health))
		take_outage(call);
	else if (call->answer.status == HTTP_UNAUTHORIZED)
	{
		back_off(health, psprintf("the secrets or the clocks differ, or a login stands in front of the route: "
		                          "to a signed message %s",
		                          http_describe(&call->answer)));
		end(call, VERDICT_CANNOT_WORK, NULL, pstrdup(health->problem));
	}
	else
	{
		health->failures = 0;
		take_refusal(call);
	}
}

void
endpoint_call_advance(EndpointCall *call, HttpClient *client)
{
	MemoryContext caller = MemoryContextSwitchTo(call->memory);

	if (call->stage == STAGE_ADMITTED)
		begin(call, client);
	else if (call->stage == STAGE_CHECKING_FIRST && endpoint_checks_advance(&call->checks, client))
		take_first_checks(call);
	else if (call->stage == STAGE_POSTING && http_answer(client) != NULL)
		take_answer(call, client);
	else if (call->stage == STAGE_CHECKING_AFTER && endpoint_checks_advance(&call->checks, client))
		judge(call);
	MemoryContextSwitchTo(caller);
}

/* ---- the end ---- */

void
endpoint_call_take_record(EndpointCall *call, bool is_claimed)
{
	MemoryContext caller = MemoryContextSwitchTo(call->memory);

	if (is_claimed && call->was_posted)
		fail(call, VERDICT_RETRY, NULL, "the endpoint answered 204 while the key was claimed and not confirmed");
	else if (is_claimed)
		end(call, VERDICT_IN_PROGRESS, NULL, "its idempotency key is claimed");
	else
		set_stage(call, STAGE_ENDED);
	MemoryContextSwitchTo(caller);
}

void
endpoint_call_finish(EndpointCall *call, JobResult *result)
{
	Attempt *attempt = call->attempt;

	if (call->has_request_key && attempt->verdict != VERDICT_ACCEPT)
		request_key_keep(attempt, call->key);
	verdict_apply(attempt, result);
	result->duration_us = call->duration_us;
	if (result->status == JOB_NOT_RUN)
	{
		bool is_unrecorded = attempt->verdict != VERDICT_NOT_RUN && attempt->verdict != VERDICT_REPEAT;

		result->delay_us = is_unrecorded ? OUTAGE_PAUSE_US : call->pause_us;
	}
	if (verdict_is_logged(attempt, result))
		log_line("%s", verdict_log_line(attempt, result));
}
