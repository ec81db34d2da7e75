/*
 * relay_settle.h
 *		Memory -> table: rows that have their outcome.
 */
#ifndef ACEMQ_RELAY_SETTLE_H
#define ACEMQ_RELAY_SETTLE_H

#include "lanes.h"

/* Forget them; the rows themselves go with memory_reset(). */
extern void settle_reset(void);

/* Hand over a row that is neither waiting nor in flight: to be removed, or to be charged an attempt. */
extern void settle_confirmed(OutboxRow *row);
extern void settle_failed(OutboxRow *row, const char *error);
/* Or to wait in the table until then, at no attempt and without holding its lane. */
extern void settle_postponed(OutboxRow *row, TimestampTz until);
extern int settle_confirmed_rows(void);

/* Whether a transaction is due for them, and when at the latest (0: never). */
extern bool settle_is_due(void);
extern TimestampTz settle_due_at(void);

/* Inside db_run(), and after that has committed. */
extern void settle_write(void);
extern void settle_committed(void);

#endif /* ACEMQ_RELAY_SETTLE_H */
