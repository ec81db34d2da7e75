/*
 * receiver.h
 *		The step of the worker and of acemq-relay that consumes queues.  It runs no
 *		user code: it subscribes, dispatches to handler processes and acknowledges.
 */
#ifndef ACEMQ_RECEIVER_H
#define ACEMQ_RECEIVER_H

#include "stats/slot.h"

extern void receiver_init(AcemqSlot *slot);
/* This process has no relay and applies no declarations, so do not wait for them. */
extern void receiver_run_alone(void);
/* A bounded amount of work, after the steps of the relay and the topology.  True: call again at once. */
extern bool receiver_step(void);
extern void receiver_config_changed(void);
/* Somebody may have fixed what keeps it from connecting. */
extern void receiver_try_now(void);
/* Start no more jobs.  True while running ones, or their acknowledgements, need further steps. */
extern bool receiver_leave(void);
/* Disconnect.  What is not acknowledged returns to its queue. */
extern void receiver_shutdown(void);

/* Has this consumer a channel for its messages?  It changes nothing, so a host may ask in the middle of a step. */
extern bool receiver_is_subscribed(const pg_uuid_t *consumer);

/* What to wait for: PGINVALID_SOCKET for no socket, DT_NOEND for no deadline. */
extern pgsocket receiver_socket(void);
extern TimestampTz receiver_next_deadline(void);

#endif /* ACEMQ_RECEIVER_H */
