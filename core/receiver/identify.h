/*
 * identify.h
 *		The little that the receiver reads of a message.
 */
#ifndef ACEMQ_IDENTIFY_H
#define ACEMQ_IDENTIFY_H

#include "delivery.h"
#include "host/definitions.h"

/* The ordering key of all jobs of a stream reader. */
#define STREAM_KEY UINT64CONST(1)

/* Set the job's stream offset, fingerprint and times. */
extern void identify_message(const ConsumerSpec *definition, const BrokerDelivery *message, JobHeader *job);

/* Its key for backlog_add(); also sets asks_no_order.  May run a transaction; leaks into the current memory context. */
extern uint64 identify_ordering_key(const ConsumerSpec *definition, const BrokerDelivery *message, JobHeader *job);

#endif /* ACEMQ_IDENTIFY_H */
