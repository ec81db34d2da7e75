/*
 * relay_memory.h
 *		The rows that the relay holds in memory, and how much room there is for more.
 */
#ifndef ACEMQ_RELAY_MEMORY_H
#define ACEMQ_RELAY_MEMORY_H

#include "lanes.h"

/* Rows of a strict lane that wait in memory: enough to keep it busy between two reads. */
#define RELAY_STRICT_ROWS 32

extern void memory_init(void);
/* Forget every row, also those that may be in the broker. */
extern void memory_reset(void);

extern int memory_rows(void);
extern int memory_waiting(void);
/* The timers that were added after their time, of ordering keys that move. */
extern int memory_overdue_rows(void);
extern bool memory_has(int64 id);
/* It has been on the wire, or an attempt is written down: outbox_cancel and its lane know it by its id. */
extern bool memory_keeps_its_id(const OutboxRow *row);
/* Some rows have been on the wire and were left in the table since, perhaps by a worker before this one. */
extern bool memory_knows_of_sent_rows(void);
/* Some row may have ended a connection. */
extern bool memory_has_alone_rows(void);
/* Since when the row that came first could have gone out; 0: there is none. */
extern TimestampTz memory_oldest(void);

/* ---- room ---- */

extern Size memory_budget(void);
extern bool memory_row_is_big(const OutboxRow *row);
extern bool memory_has_entry(void);
extern bool memory_has_bytes_for(const Lane *lane, Size size);
/* How many of its rows may wait in memory, and how large those in memory may be together. */
extern int memory_lane_share(const Lane *lane);
extern Size memory_lane_share_bytes(const Lane *lane);
/* So many rows of a lane that has stalled are kept in memory. */
extern int memory_stalled_rows(void);
/* A row was refused for want of room: no scan begins before `until`.  It is 0 again as soon as a row leaves. */
extern void memory_note_full(TimestampTz until);
extern TimestampTz memory_full_until(void);
extern void memory_relieve(void);

/* ---- the life of a row ---- */

/* From inside a StoreReader: copy the row and enqueue it. */
extern void memory_take_in(Lane *lane, const OutboxRow *offered);
/* The rows taken in since the last call were committed before `horizon`.  False if there are none. */
extern bool memory_note_horizon(XLogRecPtr horizon);
/* Put it where it belongs among the waiting rows of its lane, or take it out. */
extern void memory_enqueue(OutboxRow *row);
extern void memory_dequeue(OutboxRow *row);
/* It was published; it has its outcome. */
extern void memory_note_sent(OutboxRow *row, bool on_probe);
extern void memory_note_outcome(OutboxRow *row, const Outcome *outcome);
extern void memory_leave_lane(OutboxRow *row);
/* Free a row that is neither waiting nor in flight.  One that is set aside is remembered if it may be in the broker. */
extern void memory_forget(OutboxRow *row);
extern void memory_set_aside(OutboxRow *row);
/* The row stays in the table, to be read with its lane. */
extern void memory_leave_row(Lane *lane, const OutboxRow *row);
/* The waiting rows of the lane go back to the table, to be read with their lane. */
extern void memory_give_back(Lane *lane);

#endif /* ACEMQ_RELAY_MEMORY_H */
