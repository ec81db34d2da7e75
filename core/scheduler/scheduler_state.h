/*
 * scheduler_state.h
 *		What every module of the scheduler reads, and where it reports problems.
 */
#ifndef ACEMQ_SCHEDULER_STATE_H
#define ACEMQ_SCHEDULER_STATE_H

#include "link/publisher.h"
#include "scheduler_message.h"

#define SCHEDULER_PROBES (BROKER_CHANNEL_CONSUME - BROKER_CHANNEL_PROBE)

typedef struct SchedulerContext
{
	AcemqSlot *slot;
	Link *link;
	Publisher *publisher;
	TimestampTz now; /* as of the last scheduler_read_clock() */
} SchedulerContext;

extern SchedulerContext scheduler;

extern void scheduler_context_init(AcemqSlot *slot);
extern void scheduler_read_clock(void);

/* `lasting`: why it is off, or what is wrong with the ladder.  `stuck`: it holds a message that nobody takes. */
extern void scheduler_show_state(AcemqSchedulerState state, const char *lasting, bool stuck);

/* Shown in acemq.status until all has been well for a while, and logged.  `detail` may be NULL. */
extern void scheduler_note_trouble(const char *what, const char *detail);

/* The same of a message that is due and goes around the ladder once more; nobody else has to do anything for it. */
extern void scheduler_note_detour(const WaitingMessage *waiting, const char *why);
/* For the log alone. */
extern void scheduler_note_malformed(const char *reason);
/* For acemq.status alone: the link has logged it. */
extern void scheduler_note_loss(const char *reason);
/* When what is shown changes by itself; 0: never. */
extern TimestampTz scheduler_report_expires_at(void);

#endif /* ACEMQ_SCHEDULER_STATE_H */
