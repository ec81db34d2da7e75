/*
 * delivery.h
 *		A message between its arrival and its acknowledgement.
 */
#ifndef ACEMQ_DELIVERY_H
#define ACEMQ_DELIVERY_H

#include "amqp/broker.h"
#include "base/uuid.h"
#include "jobs/job.h"

#include "access/xlogdefs.h"
#include "lib/ilist.h"

typedef struct Delivery
{
	JobHeader job;
	int returns;        /* to its queue so far; 0: it is redelivered by a queue that does not count; -1: it is new */
	bool irreplaceable; /* it is redelivered, and a copy would lack a property or header */

	/* delivery.c: what follows the header in a job */
	char *content;
	Size size;
	int file;      /* -1 unless it is spilled */
	uint64 number; /* in the order of arrival, among those of all consumers; 0: it is no message */

	/* subscription.c */
	struct Subscription *subscription;
	dlist_node subscription_node;
	uint64 tag;
	XLogRecPtr commit_lsn; /* past its commit; invalid until the WAL has been flushed for it */

	/* backlog.c */
	dlist_node backlog_node;
	struct OrderingKey *key;        /* NULL: not ordered */
	struct HandlerProcess *process; /* NULL: waiting for one */
	bool shares_key;                /* another delivery had its key when it got that process */
	TimestampTz not_before;
	int stops;                  /* results of JOB_CANNOT_WORK */
	TimestampTz repeated_since; /* since then its calls have been repeated without a verdict; 0: they have not */

	/* held.c, which also keeps the deliveries of rows by their subscription_node */
	bool is_held; /* it must not go to a process */

	/* managed/handler/call.c */
	int conflicts;     /* in a row */
	int64 conflict_us; /* the time that those have taken */
	bool not_json;     /* the server could not parse its payload */

	/* managed/handler/handler_process.c */
	bool checked;  /* since it arrived, a check for migrations has ended a session */
	bool was_lost; /* it was in a round that a handler has ended, with its session or with the server */

	/* managed/endpoint/endpoint_call.c */
	char request_key[UUID_TEXT_LEN + 1]; /* made for a message without a key; "" until then */

	/* managed/endpoint/endpoint_judge.c */
	TimestampTz unauthorized_at; /* when it last got 401; 0: never */
} Delivery;

/*
 * Copy a message.  With `may_spill`, into a temporary file if the receiver's memory
 * is used up.  If that fails, *error is set and the delivery can only be requeued.
 */
extern Delivery *delivery_create(const JobHeader *job, const BrokerDelivery *message, bool may_spill,
                                 const char **error);
extern void delivery_free(Delivery *delivery);

/* Give it the next number, as if it had arrived just now. */
extern void delivery_number(Delivery *delivery);
extern uint64 delivery_latest_number(void);

/* The content, read back if it was spilled.  Valid until delivery_unload(). */
extern const char *delivery_load(Delivery *delivery);
extern void delivery_unload(Delivery *delivery);

#endif /* ACEMQ_DELIVERY_H */
