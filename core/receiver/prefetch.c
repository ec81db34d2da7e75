/*
 * prefetch.c
 *		Lowering the prefetch of an ordered consumer without losing the order.
 *
 * A quorum queue puts requeued messages behind those that were requeued earlier.
 * If 1,000 are requeued, and the next subscription takes 100 and requeues them too,
 * the other 900 overtake them.  So a subscription must have room for all that the
 * previous one may have requeued.  The database remembers that number for each
 * queue, since the next subscription may be of another process or consumer.
 *
 * Such an enlarged subscription would in turn requeue too many.  So it takes no more
 * messages once it is full, and is replaced when it has handled them.
 */
#include "prefetch.h"

#include "host/consumer_store.h"

/* A subscription that never gets full is replaced after so long without a message. */
#define IDLE_MS 1000

int
prefetch_choose(Prefetch *prefetch, const ConsumerSpec *definition, Subscription *subscription, ConsumerStatus *status,
                StepClock *clock)
{
	QueueCounts counts = subscription_preflight_counts(subscription);
	int most_requeued = counts.may_be_made_up ? PG_INT32_MAX : (int) Min(counts.messages, PG_INT32_MAX);
	const char *error;
	StoreResult result;
	int chosen = 0;

	if (prefetch->cancelled && prefetch->shape == definition->shape)
		most_requeued = Min(most_requeued, prefetch->requeued);
	result = consumer_store_prefetch(definition, most_requeued, &chosen, &error);

	/* A classic queue puts each message back in its place. */
	if (result == STORE_DONE && chosen > definition->prefetch && !subscription_may_count_returns(subscription))
		result = consumer_store_prefetch(definition, 0, &chosen, &error);
	if (result == STORE_FAILED)
	{
		status_note_error(status, psprintf("could not record the prefetch: %s", error), clock);
		chosen = definition->prefetch;
	}
	if (result == STORE_LATER || chosen == 0)
		return 0;

	*prefetch = (Prefetch){.enlarged = chosen > definition->prefetch ? chosen : 0,
	                       .may_cancel = counts.consumers == 0 && !counts.may_be_made_up,
	                       .shape = definition->shape};
	return chosen;
}

/* The broker requeues what is on its way to a cancelled subscription.  Nothing is on its way to a full one. */
void
prefetch_take_delivery(Prefetch *prefetch, Subscription *subscription, StepClock *clock)
{
	prefetch->delivered_at = clock->now;
	if (prefetch->may_cancel && subscription_in_flight(subscription) == prefetch->enlarged)
	{
		subscription_take_no_more(subscription);
		prefetch->cancelled = true;
	}
}

bool
prefetch_may_fall(const Prefetch *prefetch, const Subscription *subscription, StepClock *clock)
{
	if (prefetch->enlarged == 0 || prefetch->delivered_at == 0 || subscription_in_flight(subscription) > 0)
		return false;
	return prefetch->cancelled || step_elapsed(clock, prefetch->delivered_at, IDLE_MS);
}

void
prefetch_end(Prefetch *prefetch, const Subscription *subscription)
{
	if (prefetch->enlarged > 0)
		prefetch->requeued = subscription_in_flight(subscription);
	prefetch->enlarged = 0;
}

void
prefetch_forget(Prefetch *prefetch)
{
	*prefetch = (Prefetch){0};
}
