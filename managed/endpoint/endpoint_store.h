/*
 * endpoint_store.h
 *		The lookups of keys before the calls of endpoints, and their records afterwards.
 */
#ifndef ACEMQ_ENDPOINT_STORE_H
#define ACEMQ_ENDPOINT_STORE_H

#include "endpoint_call.h"
#include "stats/consumer_stats.h"

/* The connection that all endpoints share, and one for each while its schema check is slow. */
#define STORE_SOCKETS (1 + ACEMQ_MAX_CONSUMERS)

/* Can calls be added now?  That is not so during an exchange, and for a moment after a failure. */
extern bool store_is_idle(void);
/* Must this new call wait, because a slow check of its endpoint still runs? */
extern bool store_holds_back(const EndpointCall *call);
/* Add a new call, unless the exchange is full; and one that is accepted.  After an exchange that fails, they are so again. */
extern void store_admit(EndpointCall *call);
extern void store_record(EndpointCall *call);
/* Begin the exchange. */
extern void store_send(void);
/* Exchange what the sockets allow, and give the calls their results. */
extern void store_pump(void);

/* Why and when the last exchange has failed; NULL if it has succeeded. */
extern const char *store_problem(TimestampTz *time);

/* For poll(): fills in at most STORE_SOCKETS sockets, and returns their number.  May shorten the timeout. */
extern int store_sockets(struct pollfd *sockets, int *timeout_ms);
extern void store_close(void);

#endif /* ACEMQ_ENDPOINT_STORE_H */
