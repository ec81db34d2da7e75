/*
 * relay_fetch.h
 *		Table -> memory.
 */
#ifndef ACEMQ_RELAY_FETCH_H
#define ACEMQ_RELAY_FETCH_H

#include "lanes.h"

/* There are rows to read, room for them, and a broker to send them to. */
extern bool fetch_is_due(void);
/* When that may become true by itself; 0: never. */
extern TimestampTz fetch_next_deadline(void);
/* If rows wait for room, take it from lanes that have stalled. */
extern void fetch_make_room(void);
/* Inside db_run().  Returns a position in the WAL past the commits of all that it has read. */
extern XLogRecPtr fetch_rows(void);
/* All waiting rows go back to the table. */
extern void fetch_undo(void);

#endif /* ACEMQ_RELAY_FETCH_H */
