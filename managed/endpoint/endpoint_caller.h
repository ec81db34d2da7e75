/*
 * endpoint_caller.h
 *		The process that calls endpoints.  It posts one message at a time.
 */
#ifndef ACEMQ_ENDPOINT_CALLER_H
#define ACEMQ_ENDPOINT_CALLER_H

#include "host/handler_process.h"

/* The last caller takes the database connection with it.  Some gateways silently drop an idle one after four minutes. */
#define CALLER_IDLE_MS 180000

typedef struct Caller Caller;

/* Each of these is what host/handler_process.h describes as process_*().  Only an idle caller may be dismissed. */
extern Caller *caller_start(void);
extern void caller_dismiss(Caller *caller);
extern bool caller_has_ended(const Caller *caller);
extern void caller_free(Caller *caller);
extern int caller_load(const Caller *caller);
extern bool caller_has_begun(const Caller *caller);
extern int caller_unsent(const Caller *caller);
extern bool caller_has_room(const Caller *caller, int max_load, Size max_bytes);
extern void caller_assign(Caller *caller, Delivery *delivery);
extern void caller_send(Caller *caller, int wake_every);
extern void caller_recall(Caller *caller);
extern Delivery *caller_reclaim(Caller *caller);
extern const JobResult *caller_take_result(Caller *caller, Delivery **delivery);

/* Advance the calls of all callers.  True if one has a result. */
extern bool callers_step(void);

#endif /* ACEMQ_ENDPOINT_CALLER_H */
