/*
 * relay_context.h
 *		What every module of the relay reads.  relay.c lists the modules.
 */
#ifndef ACEMQ_RELAY_CONTEXT_H
#define ACEMQ_RELAY_CONTEXT_H

#include "link/publisher.h"
#include "shmem/shmem.h"

/* Without an outcome for so long, a lane (or the whole wire) has stalled. */
#define RELAY_STALLED_MS INT64CONST(250)

typedef struct RelayContext
{
	MemoryContext context; /* lasts as long as the worker */
	AcemqSlot *slot;
	Link *link;
	Publisher *publisher;
	TimestampTz now; /* as of the last relay_read_clock() */
} RelayContext;

extern RelayContext relay;

extern void relay_context_init(AcemqSlot *slot);
extern void relay_read_clock(void);
/* The relay is enabled and connected, and the broker takes messages. */
extern bool relay_may_send(void);

#endif /* ACEMQ_RELAY_CONTEXT_H */
