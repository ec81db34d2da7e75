/*
 * relay_due.h
 *		Rows with a due time: when they are read, and where their place is.
 */
#ifndef ACEMQ_RELAY_DUE_H
#define ACEMQ_RELAY_DUE_H

#include "lanes.h"
#include "relay/table/outbox_store.h"

/* Rows offered per scan: at most, and at least. */
#define RELAY_ROWS_PER_SCAN     2000
#define RELAY_ROWS_PER_SCAN_MIN 64

/* So long a scan waits for a lane that has its share: what this one sends in that time is read once only. */
#define RELAY_SCAN_WAIT_US INT64CONST(50000)

extern void due_reset(void);
/* After every transaction of the relay. */
extern void due_end_transaction(bool committed);
/* The connection is gone: what is due next has to be looked up again. */
extern void due_disconnected(void);

/* ---- the scan by due times ---- */

/* The first due time that has not been read; 0: none is known. */
extern TimestampTz due_next(void);
/* That time has come. */
extern bool due_rows_left(void);
/* A row with this due time has to be read (again). */
extern void due_from(TimestampTz not_before);
/* The same for the timers among these ids. */
extern void due_note_among(int64 from, int64 upto);
extern void due_look_ahead(void);
extern void due_scan(int limit, StoreReader reader, void *arg);
/* The last due time that the scan has come to. */
extern TimestampTz due_read_upto(void);
/* The row was in the table when the relay started. */
extern bool due_is_inherited(const OutboxRow *row);
/* The row is a timer that got a new id before the start, and the scan has yet to read earlier ones. */
extern bool due_may_precede(const OutboxRow *row);

/* The scan meets a lane that has its share: shall it wait?  Has it met one? */
extern bool due_wait_for_lane(void);
extern bool due_is_waiting(void);
/* The row is to get the next id; due_write_requeued() does that after the scan. */
extern void due_requeue(int64 id);
extern void due_write_requeued(void);

/* ---- while rows are not read ---- */

/* From now on rows are added, and become due, that are not read at once; or `of_all` that are in the table there are some. */
extern void due_falls_behind(bool of_all);
/* Whether that is still so; and: rows are read again. */
extern bool due_is_catching_up(void);
extern void due_catches_up(void);
/* Inside db_run(): what has become due meanwhile gets the place of a row that is added now. */
extern void due_place(void);
/* When that is to be done, 0: never; and whether that is now. */
extern TimestampTz due_next_place_at(void);
extern bool due_wants_places(void);
/* Somebody may have added such a row. */
extern void due_look_for_places(void);

#endif /* ACEMQ_RELAY_DUE_H */
