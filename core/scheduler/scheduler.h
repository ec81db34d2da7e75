/*
 * scheduler.h
 *		The consumer of the ladder's control queue: what has waited long enough
 *		there goes to its target, everything else onto the next rung.
 *
 * The worker's loop calls scheduler_step() whenever something may have
 * happened: latch, socket, deadline.  It never touches the database, so no lock
 * there can stop it.
 */
#ifndef ACEMQ_SCHEDULER_H
#define ACEMQ_SCHEDULER_H

#include "stats/slot.h"

extern void scheduler_init(AcemqSlot *slot);

/* A bounded amount of work; true: call again at once. */
extern bool scheduler_step(void);
extern void scheduler_config_changed(void);
/* The time that it has waited for them says nothing: acemq.confirm_timeout counts from now. */
extern void scheduler_expect_confirms_anew(void);
/* Somebody may have mended what keeps it from connecting. */
extern void scheduler_try_now(void);

/* What to wait for: PGINVALID_SOCKET for none, 0 for no deadline. */
extern pgsocket scheduler_socket(void);
extern bool scheduler_wants_write(void);
extern TimestampTz scheduler_next_deadline(void);

/* Hang up: the broker delivers again what is not settled. */
extern void scheduler_shutdown(void);

#endif /* ACEMQ_SCHEDULER_H */
