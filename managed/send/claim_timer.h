/*
 * claim_timer.h
 *		When the sender next looks at the outbox.
 */
#ifndef ACEMQ_CLAIM_TIMER_H
#define ACEMQ_CLAIM_TIMER_H

#include "base/acemq.h"

#include "utils/timestamp.h"

typedef enum ClaimYield
{
	CLAIM_FAILED,
	CLAIM_EMPTY, /* or a poll has found nothing to claim */
	CLAIM_LONE,
	CLAIM_SEVERAL,
	CLAIM_FULL /* it may have left messages behind */
} ClaimYield;

extern void claim_timer_init(int poll_ms);
extern TimestampTz claim_timer_due_at(void);

/* A claim has just ended. */
extern void claim_timer_start(ClaimYield yield, TimestampTz began, TimestampTz ended);
/* The sender is ready for more messages. */
extern void claim_timer_note_progress(void);
/* A message is probably waiting in the outbox. */
extern void claim_timer_note_work(void);
/* Another call has failed, so nothing is claimed before that time. */
extern void claim_timer_rest(TimestampTz until);

#endif /* ACEMQ_CLAIM_TIMER_H */
