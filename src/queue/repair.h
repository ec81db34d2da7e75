/*
 * repair.h
 *		The check and the record of a repair in a queue.
 *
 * The names of queues are in the database encoding.
 */
#ifndef ACEMQ_REPAIR_H
#define ACEMQ_REPAIR_H

#include "base/acemq.h"
#include "message/received.h"

/* Raises an error unless the consumers of `queue` would take the message with this jsonb payload. */
extern void repair_check(const char *queue, const Received *message, Datum payload);

/* Adds a row to acemq.repairs, unless the transaction is read-only. */
extern void repair_record(const char *action, const char *queue, const Received *message);

#endif /* ACEMQ_REPAIR_H */
