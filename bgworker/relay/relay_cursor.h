/*
 * relay_cursor.h
 *		Which ids of the outbox are still to be read, and when to poll for more.
 */
#ifndef ACEMQ_RELAY_CURSOR_H
#define ACEMQ_RELAY_CURSOR_H

#include "relay_context.h"

/* Ids are read in steps of this many, so that a stretch of dead rows never keeps the loop from its sockets. */
#define RELAY_ID_STEP 20000

/* Start again from the first id. */
extern void cursor_reset(void);

/* Take what backends have signalled.  True if a poll is due; polls get rarer unless the relay is `busy`. */
extern bool cursor_poll(bool busy);
extern TimestampTz cursor_poll_at(void);
extern void cursor_poll_now(void);

/* A commit or a poll has asked for a fetch. */
extern bool cursor_wanted(void);
extern void cursor_want(void);
/* That, or ids are known to be unread. */
extern bool cursor_has_work(void);
/* No row waits in the table unread. */
extern bool cursor_has_read_all(void);

/* A fetch: before its snapshot is taken, after that, and when its transaction has ended. */
extern void cursor_begin_fetch(void);
extern void cursor_snapshot_taken(void);
extern void cursor_end_fetch(void);

/* The forward scan: where it goes on, and whether it has seen all there was. */
extern int64 cursor_next_id(void);
extern bool cursor_caught_up(void);
extern void cursor_advance(int64 next_id, bool caught_up);
/* No row that could go out lies between the forward scan and this id. */
extern int64 cursor_first_unread(void);
extern void cursor_set_first_unread(int64 id);
/* The first id that neither the forward scan nor relay_unread.c has seen.  A late commit lowers it. */
extern int64 cursor_first_unseen(void);
extern void cursor_surveyed(int64 next_id);

/* Read a row again: soon, or with the next poll because somebody has it locked. */
extern void cursor_read_again(int64 id);
extern void cursor_note_locked(int64 id, TimestampTz due_since);
/* Since when the oldest such row has been due; 0: there is none. */
extern TimestampTz cursor_oldest_locked(void);

/* Ranges behind the forward scan: how many, the lowest (which may be empty), and up to where that has been read. */
extern int cursor_ranges(void);
extern AcemqRange cursor_lowest_range(void);
extern void cursor_range_read(int64 next);

/* Now and then a sweep looks at all ids again, in steps.  Its range begins at 0 while there is none. */
extern AcemqRange cursor_sweep_range(void);
extern void cursor_sweep_read(int64 next);

#endif /* ACEMQ_RELAY_CURSOR_H */
