/*
 * takeover.c
 *		Returning the messages of ordered consumers before a successor passes them.
 *
 * A process that takes over the default order waits only link_dead_connection_ms() for the messages
 * that we hold.  So once we may have lost a lease, they must be back in their queue before that wait ends.
 *
 * Usually the consumer stands by, and unsubscribes.  But that needs steps of the receiver, and the end
 * of the running calls, and either can wait for a silent database much longer.  So halfway through the
 * successor's wait, the socket is shut down.  The receiver then finds its connection lost.
 */
#include "takeover.h"

#include <sys/socket.h>
#include <time.h>

#include "config/link_options.h"
#include "consumer/consumers.h"
#include "receiver/receiver.h"

/* By steady_ms().  Until then no successor can have begun to wait; PG_INT64_MAX: we hold nothing since the last poll. */
static int64 leased_until = PG_INT64_MAX;

/* A step of the wall clock must not look like an outage. */
static int64
steady_ms(void)
{
	struct timespec now;

	(void) clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * INT64CONST(1000) + now.tv_nsec / 1000000;
}

static bool
holds_default_order(const ConsumerSpec *spec)
{
	return selector_is_default_order(spec->ordered_by) && receiver_is_subscribed(&spec->id);
}

static bool
holds_without_lease(const ConsumerSpec *spec)
{
	return spec->standby && holds_default_order(spec);
}

/* The first consumer of which that is true, or NULL. */
static const ConsumerSpec *
find_consumer(bool (*test)(const ConsumerSpec *))
{
	Definitions polled = consumers_polled();

	for (int i = 0; i < polled.count; i++)
		if (test(&polled.rows[i]))
			return &polled.rows[i];
	return NULL;
}

void
takeover_give_way_if_due(void)
{
	int64 now = steady_ms();
	const ConsumerSpec *spec;

	if (now < leased_until || now - leased_until < link_dead_connection_ms() / 2)
		return;
	spec = find_consumer(holds_default_order);
	if (spec == NULL)
		return;
	log_line("could not renew the lease of consumer \"%s\", so all consumers return their messages to the broker",
	         spec->name);
	(void) shutdown(receiver_socket(), SHUT_RDWR);
	leased_until = PG_INT64_MAX;
}

bool
takeover_step(void)
{
	int64 began = steady_ms();
	bool has_polled;

	takeover_give_way_if_due();
	has_polled = consumers_step();
	if (has_polled && find_consumer(holds_without_lease) == NULL)
		leased_until = began + consumers_renewed_ms();
	return has_polled;
}
