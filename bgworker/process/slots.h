/*
 * slots.h
 *		Who a slot belongs to: the launcher gives a database a slot and takes
 *		it back, the worker attaches to it and says what it found.
 *
 * May depend on: src/shmem/shmem.h.
 */
#ifndef ACEMQ_SLOTS_H
#define ACEMQ_SLOTS_H

#include "shmem/shmem.h"

/* ---- launcher ---- */

/*
 * The slot of a database, marked as launched; the one it has, or a free one.
 * NULL: the database is held, or no slot is free.
 */
extern AcemqSlot *slot_begin_launch(Oid database);
/* Its worker has ended (or could not be started): whoever waits for that goes on.  What it found. */
extern AcemqFinding slot_end_launch(AcemqSlot *slot, bool *on_request);
/* The database needs no slot any more. */
extern void slot_free(AcemqSlot *slot);
/* Served databases may not be more than acemq.max_databases: how many more fit. */
extern int slot_free_seats(void);

/* ---- worker ---- */

/*
 * Become the worker of a database.  NULL: not wanted any more, or there is
 * one.  From here on the end of the process, whatever its cause, detaches.
 */
extern AcemqSlot *slot_attach(Oid database);
/* SIGTERM came: async-signal-safe. */
extern void slot_note_request(void);
extern void slot_report(AcemqSlot *slot, AcemqFinding finding);
/* The extension is here: take one of the seats.  False: all are taken (and that is reported). */
extern bool slot_take_seat(AcemqSlot *slot);

/* ---- both: the queue for a background worker, when max_worker_processes is reached ---- */

/* Join the queue or stay in it, or leave it.  A place counts only while it is renewed at this interval. */
extern void slot_queue_set(bool waiting, TimestampTz now);
#define SLOT_QUEUE_RENEW_MS 200
/* Is another process ahead of this one?  For one that does not wait, any that waits is. */
extern bool slot_queue_must_yield(TimestampTz now);

#endif /* ACEMQ_SLOTS_H */
