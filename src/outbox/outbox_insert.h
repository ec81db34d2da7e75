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
 * trigger of the table's owner swallows the row).  The relay hears of the row at
 * commit, the caller (once a session) if there is none.
 *
 * A body of acemq.claim_check_threshold bytes or more goes into the claim-check
 * store, and the row says under which key.
 */
extern void outbox_record(const OutboxMessage *message);

/* Call it first.  `function` is the name for the error. */
extern void outbox_refuse_read_only(const char *function);

#endif /* ACEMQ_OUTBOX_INSERT_H */
