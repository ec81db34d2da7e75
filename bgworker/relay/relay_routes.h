/*
 * relay_routes.h
 *		The share of the window for all ordering keys on one route.
 */
#ifndef ACEMQ_RELAY_ROUTES_H
#define ACEMQ_RELAY_ROUTES_H

#include "lanes.h"

/* With lanes_reset(), while nothing is in flight. */
extern void routes_reset(void);

/* May the row be published now?  One without an ordering key always may. */
extern bool routes_have_room(const OutboxRow *row);
/* If not: the list in which its lane is to wait, with its rows back in the table.  NULL: it waits in memory. */
extern dlist_head *routes_waiting_list(const OutboxRow *row);
/* Do lanes wait for the row's route, which gets no answers? */
extern bool routes_is_silent(const OutboxRow *row);

extern void routes_note_sent(const OutboxRow *row);
/* True if the route was silent until now. */
extern bool routes_note_outcome(const OutboxRow *row, const Outcome *outcome);

/* Call it in each loop iteration, and no later than routes_check_at() unless that is 0. */
extern void routes_check(void);
extern TimestampTz routes_check_at(void);

#endif /* ACEMQ_RELAY_ROUTES_H */
