/*
 * saga.h
 *		What a consumer in mode "saga" does beyond calling its handler.
 */
#ifndef ACEMQ_SAGA_H
#define ACEMQ_SAGA_H

#include "message/received.h"

/* Before each transaction of a message whose handling began at that time. */
extern void saga_begin_transaction(TimestampTz began);

/* After its commit: must the same message be handled again, for the run's next step? */
extern bool saga_continues(void);

/* The name of the step whose function that transaction has called, in UTF-8; NULL if it called none. */
extern const char *saga_called_step(void);

/* That transaction has ended in this error.  True if it stalls the run, because a step's code is broken. */
extern bool saga_note_error(const ErrorData *error);

/*
 * Record the failure in the message's run, in a transaction after the handler's.
 * False if it belongs to none: set the message aside then.  `reason` is in the
 * database encoding.  `final`: rejected or parked, so no further attempt.
 */
extern bool saga_step_failed(const Received *message, const char *reason, bool final);

#endif /* ACEMQ_SAGA_H */
