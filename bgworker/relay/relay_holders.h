/*
 * relay_holders.h
 *		Lanes that are held for a row which does not hold them any more.
 */
#ifndef ACEMQ_RELAY_HOLDERS_H
#define ACEMQ_RELAY_HOLDERS_H

#include "lanes.h"

/* Take the rows that backends report as freed.  True while there are some to check. */
extern bool holders_take_freed(void);
/* Inside db_run(): check those, and at a poll some of the others. */
extern void holders_check(bool polled);
/* Have lanes that wait for their routes read again: all if the holds have changed, or else some at each poll. */
extern void holders_resume_routes(bool polled);

#endif /* ACEMQ_RELAY_HOLDERS_H */
