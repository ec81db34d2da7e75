/*
 * queue_watch.h
 *		Tell other databases which queues this one consumes, and warn if one of them does too.
 */
#ifndef ACEMQ_QUEUE_WATCH_H
#define ACEMQ_QUEUE_WATCH_H

#include "amqp/broker.h"
#include "host/definitions.h"

/* Call after each read of the definitions. */
extern void queue_watch_define(const Definitions *definitions);

/* Bring the table's sources up to date; the caller holds its lock.  `conn` may be NULL.  True if they have changed. */
extern bool queue_watch_publish(ConsumerStatsTable *table, BrokerConn *conn);

/* Log a warning for each competing database.  Call it outside a transaction, and without the lock. */
extern void queue_watch_warn(void);

#endif /* ACEMQ_QUEUE_WATCH_H */
