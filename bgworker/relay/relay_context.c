/*
 * relay_context.c
 *		What every module of the relay reads.
 */
#include "relay_context.h"

#include "utils/timestamp.h"

#include "fence/fence.h"

/* Short, since a 403 that is believed costs an attempt. */
#define LOGIN_FRESH_S 5

RelayContext relay;

void
relay_context_init(AcemqSlot *slot)
{
	relay.context = CurrentMemoryContext;
	relay.slot = slot;
	relay.link = link_create(relay.context, slot, LINK_RELAY);
	relay.publisher = publisher_create(relay.link, BROKER_MAX_CHANNEL - BROKER_CHANNEL_PROBE + 1, LOGIN_FRESH_S);
	relay_read_clock();
}

void
relay_read_clock(void)
{
	relay.now = GetCurrentTimestamp();
}

bool
relay_may_send(void)
{
	return fence_may_run() && link_takes_messages(relay.link);
}
