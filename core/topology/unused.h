/*
 * unused.h
 *		Remove a binding only if its queue has no consumer.
 */
#ifndef ACEMQ_TOPOLOGY_UNUSED_H
#define ACEMQ_TOPOLOGY_UNUSED_H

#include "requester.h"

extern bool unused_is_condition_of(const TopologyRequest *request);
/* As requester_poll(), for such a request that was loaded at this time.  It may turn into a plain unbind. */
extern RequestState unused_poll(TopologyRequest *request, TimestampTz loaded_at, bool urgent, const char **reason);

/* When an urgent unbind last gave consumers time to come or go; 0: never. */
extern TimestampTz unused_waited_at(void);

#endif /* ACEMQ_TOPOLOGY_UNUSED_H */
