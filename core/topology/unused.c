/*
 * unused.c
 *		Remove a binding only if its queue has no consumer.
 *
 * A deploy has removed a consumer together with its queue.  If the consumer has
 * moved to another database, that one needs the same bindings.
 *
 * The broker counts a queue's subscriptions, but does not say whose they are, so
 * ours get a moment to end.  If one of them outlasts that, the binding stays too.
 * That is the harmless mistake: the queue fills, and the doctor reports it.  The
 * decision is final, because a later look could meet the other database while it
 * restarts.
 */
#include "unused.h"

#include "base/backoff.h"
#include "base/error_texts.h"
#include "base/text.h"
#include "host/encoding.h"

#include "mb/pg_wchar.h"

/* For the subscriptions of the removed consumer to end. */
#define OURS_END_MS 5000
/* For an ordered consumer that has waited for them to subscribe. */
#define TAKEOVER_MS 2500

static TimestampTz waited_at;

TimestampTz
unused_waited_at(void)
{
	return waited_at;
}

static RequestState
wait_for_consumers(bool urgent)
{
	if (urgent)
		waited_at = GetCurrentTimestamp();
	return REQUEST_WAITS;
}

bool
unused_is_condition_of(const TopologyRequest *request)
{
	return request->method == METHOD_UNBIND_UNUSED || request->method == METHOD_UNBIND_UNUSED_LATER;
}

RequestState
unused_poll(TopologyRequest *request, TimestampTz loaded_at, bool urgent, const char **reason)
{
	TopologyRequest look = {.method = METHOD_LOOK, .name = request->name};
	RequestState state;
	char *binding;

	if (request->method == METHOD_UNBIND_UNUSED_LATER && !has_passed(loaded_at, TAKEOVER_MS))
		return wait_for_consumers(urgent);

	state = requester_poll(&look, urgent, reason);
	if (state == REQUEST_DONE)
	{
		request->method = METHOD_UNBIND;
		return requester_poll(request, urgent, reason);
	}
	if (state != REQUEST_IN_USE)
		return state;
	if (!has_passed(loaded_at, OURS_END_MS))
		return wait_for_consumers(urgent);

	binding = psprintf("queue \"%s\" stays bound to exchange \"%s\"", request->name, request->source);
	if (server_text_encoding() != PG_UTF8)
		server_text_mask(binding);
	ereport(LOG, (errmsg("acemq: %s, because it has a consumer", binding),
	              errhint("If that was the removed consumer, call acemq.unbind() or delete the queue.")));
	pfree(binding);
	*reason = ERROR_TEXT_UNBIND_SPARED;
	return REQUEST_IN_USE;
}
