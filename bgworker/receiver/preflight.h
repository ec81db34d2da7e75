/*
 * preflight.h
 *		Before a consumer subscribes: inspect its queue, and declare the queues
 *		for its dead letters and parked messages.
 */
#ifndef ACEMQ_PREFLIGHT_H
#define ACEMQ_PREFLIGHT_H

#include "amqp/broker.h"

typedef struct Preflight
{
	char queue[ACEMQ_MAX_SHORTSTR + 1];
	int next_request;
	uint32 consumers; /* that the queue has */
	bool doubtful;    /* the broker may have made that number up */
	TimestampTz asked_at;
} Preflight;

extern void preflight_begin(Preflight *preflight, const char *wire_queue);

/* Call it after each broker_pump() while it is BROKER_PENDING.  One preflight runs at a time. */
extern BrokerRequest preflight_continue(Preflight *preflight, BrokerConn *conn, BrokerDenial *denial);

/* Does it wait for an answer?  Then it has to be continued to its end, or to that of the connection. */
extern bool preflight_is_running(const Preflight *preflight);
extern void preflight_connection_ended(void);

#endif /* ACEMQ_PREFLIGHT_H */
