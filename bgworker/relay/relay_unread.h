/*
 * relay_unread.h
 *		Which lanes have rows that the forward scan has not reached.
 */
#ifndef ACEMQ_RELAY_UNREAD_H
#define ACEMQ_RELAY_UNREAD_H

#include "lanes.h"

/* A fetch has a new snapshot; or its forward scan has read all that the snapshot shows. */
extern void unread_begin_fetch(void);
extern void unread_note_none(void);
/* Take this fetch's step of the survey, unless that is done. */
extern void unread_survey(void);
extern bool unread_is_surveyed(void);
/* Can a message of the timer's lane be among the unread rows? */
extern bool unread_may_precede(const OutboxRow *timer);

#endif /* ACEMQ_RELAY_UNREAD_H */
