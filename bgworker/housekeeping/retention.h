/*
 * retention.h
 *		The worker's part in deleting saga runs, dead letters and claim checks whose retention has passed.
 */
#ifndef ACEMQ_RETENTION_H
#define ACEMQ_RETENTION_H

#include "base/acemq.h"

#include "datatype/timestamp.h"

/* Delete one batch of each kind, if it is time. */
extern void retention_step(void);

/* Note whether there are results of idempotency keys or records of repairs, to be purged too.  Call it in a transaction. */
extern void retention_look_for_rows(void);

/* DT_NOEND while everything is kept. */
extern TimestampTz retention_next_deadline(void);

#endif /* ACEMQ_RETENTION_H */
