/*
 * relay_progress.h
 *		Notice that a due message is not being sent, whatever the cause.
 */
#ifndef ACEMQ_RELAY_PROGRESS_H
#define ACEMQ_RELAY_PROGRESS_H

#include "relay_context.h"

/* About once a second: since when the oldest unsent message has been due, 0 if there is none. */
extern void progress_watch(TimestampTz oldest, bool waits_for_standby);
/* A message that has been due since then is through. */
extern void progress_note_sent(TimestampTz due_since);
/* When to call progress_watch() at the latest; 0: no deadline. */
extern TimestampTz progress_next_deadline(void);

#endif /* ACEMQ_RELAY_PROGRESS_H */
