/*
 * outbox_repeat.h
 *		A message that was not added because its id is in the outbox already.
 */
#ifndef ACEMQ_OUTBOX_REPEAT_H
#define ACEMQ_OUTBOX_REPEAT_H

#include "outbox_args.h"

/* Raise a WARNING unless the message repeats the first one, and that one will be or has been sent. */
extern void outbox_repeat_check(const OutboxMessage *message);

#endif /* ACEMQ_OUTBOX_REPEAT_H */
