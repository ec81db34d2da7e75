/*
 * applier.h
 *		Apply the rows of acemq.declaration to the broker, in the worker and in acemq-relay.
 */
#ifndef ACEMQ_TOPOLOGY_APPLIER_H
#define ACEMQ_TOPOLOGY_APPLIER_H

#include "host/declaration_store.h"
#include "stats/slot.h"

extern void topology_init(MemoryContext parent, AcemqSlot *slot);
/* A bounded amount of work, after the relay's step.  True: run the loop again at once. */
extern bool topology_step(void);
extern void topology_config_changed(void);
/* Disconnect.  A later step takes up what was left. */
extern void topology_shutdown(void);

/* What to wait for: PGINVALID_SOCKET for no socket, 0 for no deadline. */
extern pgsocket topology_socket(void);
extern TimestampTz topology_next_deadline(void);

/*
 * Inside db_run(), after a snapshot was taken: is every declaration that it
 * can see applied or refused, and does holds.h know of the repeated ones?
 * Runs no query unless somebody is declaring.
 */
extern bool topology_is_applied(void);
/* Do messages have to wait?  True from a change, or a connect of the relay, until the applier is done.  No I/O. */
extern bool topology_is_pending(void);
/* False while relaying is paused or off.  Nothing then ends a hold. */
extern bool topology_is_running(void);
/* Does it run, and have yet to find out what the broker lacks on the relay's present or next connection? */
extern bool topology_is_unchecked(void);
/* What they wait for, palloc'd. */
extern char *topology_obstacle(void);

/* When messages last waited on purpose, which ends within seconds and is no obstacle; 0: never. */
extern TimestampTz topology_planned_wait_at(void);
/* Grows whenever declarations were applied. */
extern uint64 topology_generation(void);

/* Signs that a declared object may have been deleted in the broker. */
typedef enum TopologySymptom
{
	SYMPTOM_FAILED,   /* a message was refused */
	SYMPTOM_DROPPED,  /* an unroutable one was dropped */
	SYMPTOM_NO_QUEUE, /* a consumer has lost its queue */
	SYMPTOM_REPEATED, /* somebody has repeated a declaration */
	TOPOLOGY_SYMPTOMS
} TopologySymptom;

/* Have everything declared again: in a moment, but less and less often while the symptom recurs.  No I/O. */
extern void topology_suspect(TopologySymptom symptom);

#endif /* ACEMQ_TOPOLOGY_APPLIER_H */
