/*
 * endpoint_store.h
 *		The lookups of keys before the calls of endpoints, and their records afterwards.
 */
#ifndef ACEMQ_ENDPOINT_STORE_H
#define ACEMQ_ENDPOINT_STORE_H

#include "endpoint_call.h"

/* Can calls be added now?  That is not so during an exchange, and for a moment after a failure. */
extern bool store_is_idle(void);
/* Add a new call, unless the exchange is full; and one that is accepted.  After an exchange that fails, they are so again. */
extern void store_admit(EndpointCall *call);
extern void store_record(EndpointCall *call);
/* Begin the exchange. */
extern void store_send(void);
/* Exchange what the socket allows, and give the calls their results. */
extern void store_pump(void);

/* Why and when the last exchange has failed; NULL if it has succeeded. */
extern const char *store_problem(TimestampTz *time);

/* For poll(). */
extern struct pollfd store_socket(void);
extern void store_close(void);

#endif /* ACEMQ_ENDPOINT_STORE_H */
