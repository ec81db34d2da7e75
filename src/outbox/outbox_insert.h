/*
 * outbox_insert.h
 *		Put a checked message into the outbox, in the caller's transaction and
 *		whatever rights the caller has on the table.
 *
 * May depend on: outbox_args.h, outbox_table.h, as_owner.h, saved_plan.h.
 */
#ifndef ACEMQ_OUTBOX_INSERT_H
#define ACEMQ_OUTBOX_INSERT_H

#include "outbox_args.h"

/*
 * Nothing is added if the caller's message id is in the table already (or a
 * trigger of the table's owner swallows the row).  An id that is there for another
 * destination is an error.  The relay hears of the row at commit, the caller (once a
 * session) if there is none.
 *
 * A body of acemq.claim_check_threshold bytes or more goes into the claim-check
 * store, and the row says under which key.
 */
extern void outbox_record(const OutboxMessage *message);

/* outbox_add() with a json payload, for a trigger.  The positions are OutboxArg, and NULL is the default. */
extern void outbox_record_json(const void *const args[ARG_NOT_BEFORE]);

/* A message whose properties are encoded already: a copy of a delivery, a reply, a next hop. */
typedef struct EncodedMessage
{
	const char *exchange; /* all text is in the database encoding */
	const char *routing_key;
	const char *message_id; /* shown in views and logs, cut to 255 bytes; NULL: generated */
	const char *step_queue; /* of a hop: its dead-letter queue takes the hop if it cannot be delivered */
	const char *properties;
	Size properties_len;
	const char *body;
	Size body_len;
	TimestampTz not_before; /* 0: at once */
	bool not_mandatory;     /* it counts as published even if no queue takes it */
	const char *facts;      /* a JSON object for the column `headers`, which is not sent; or NULL */
} EncodedMessage;

/* Add it as it is: no deduplication, JSON check, size limit, claim check or inherited context. */
extern void outbox_record_encoded(const EncodedMessage *encoded);

/* Call it first.  `function` is the name for the error. */
extern void outbox_refuse_read_only(const char *function);

#endif /* ACEMQ_OUTBOX_INSERT_H */
