/*
 * liveness.h
 *		Signs of life for an orchestrator or systemd, and the command `alive`.
 */
#ifndef ACEMQ_LIVENESS_H
#define ACEMQ_LIVENESS_H

#include "runtime.h"

/* Before this, liveness_beat() does nothing. */
extern void liveness_init(void);
/* Say that the loop is running.  Cheap enough for every iteration. */
extern void liveness_beat(void);

/* Is the local relay's loop running?  If not, it logs why. */
[[nodiscard]] extern bool liveness_check(void);

#endif /* ACEMQ_LIVENESS_H */
