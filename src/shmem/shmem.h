/*
 * shmem.h
 *		The seam between ordinary backends and our own processes: one slot per
 *		served database in shared memory.
 *
 * Nothing process-local may ever be stored here: no heap pointer, no file
 * descriptor.  (A latch or PGPROC pointer is into shared memory and never
 * moves.)  Everything is rebuilt from the tables after a crash of the server.
 *
 * Who writes what: the launcher assigns and frees slots, the worker writes
 * state, counters and texts, backends append late ranges and bump `added`.
 *
 * May depend on: slot.h.
 */
#ifndef ACEMQ_SHMEM_H
#define ACEMQ_SHMEM_H

#include "stats/slot.h"

/* Workers that may be looking for the extension at a time: slots beyond acemq.max_databases. */
#define ACEMQ_PROBES 2

/* A database whose worker has to stay away while somebody drops, renames, moves or copies it. */
#define ACEMQ_HOLDS 64
typedef struct AcemqHold
{
	Oid database;   /* InvalidOid: free */
	pid_t holder;   /* backend that asked */
	int nest_level; /* of its (sub)transaction */
} AcemqHold;

/* Databases that asked for a worker since the launcher last looked; more than fit: all are tried again. */
#define ACEMQ_REQUESTS 32

/* The status of further fenced copies reads "starting". */
#define ACEMQ_MAX_FENCED 4096

/* A place in the queue for a free background worker; see bgworker/process/slots.h. */
typedef struct AcemqWaiter
{
	uint64 ticket; /* 0: not waiting */
	TimestampTz renewed_at;
} AcemqWaiter;

typedef struct AcemqShared
{
	LWLock *lock; /* guards identity of slots, holds, waiters, launcher fields */
	pid_t launcher_pid;
	TimestampTz serving_since;     /* when the first launcher began, after any recovery; 0: it has yet to */
	Latch *launcher_latch;         /* NULL: none; read without a lock, see acemq_wake_launcher() */
	pg_atomic_uint32 rescan;       /* launcher: look at all databases again */
	bool slots_exhausted;          /* last start of a worker failed for lack of a background worker slot */
	ConditionVariable worker_gone; /* broadcast when a slot's `launched` goes false */
	AcemqHold holds[ACEMQ_HOLDS];
	uint64 last_ticket;
	AcemqWaiter waiters[ACEMQ_MAX_DATABASES + ACEMQ_PROBES + 1]; /* by slot, then the launcher */
	int nfenced; /* this and the next: the launcher's list for acemq_is_fenced() */
	Oid fenced[ACEMQ_MAX_FENCED];
	slock_t request_mutex; /* guards the two below */
	int nrequests;         /* beyond ACEMQ_REQUESTS: not all are listed */
	Oid requests[ACEMQ_REQUESTS];
	int nslots; /* acemq.max_databases + ACEMQ_PROBES */
	AcemqSlot slots[FLEXIBLE_ARRAY_MEMBER];
} AcemqShared;

extern AcemqShared *acemq_shared; /* NULL: library not preloaded */

extern void acemq_shmem_init(void); /* from _PG_init while preloading: installs the shmem hooks */

/* Everything but locks and identity back to its first state.  Launcher only, for a slot that gets another database. */
extern void acemq_slot_reset(AcemqSlot *slot);

/* The slot of a database, or NULL (not preloaded, or not served).  Takes no lock; check slot->database again if it matters. */
extern AcemqSlot *acemq_slot_of(Oid database);
extern AcemqSlot *acemq_my_slot(void); /* of MyDatabaseId, cached */

/* Has the worker of this database found it to be a fenced copy, and exited?  It may or may not have a slot. */
extern bool acemq_is_fenced(void);
/* The state of this database as acemq.status shows it, with or without a worker, a slot or shared memory. */
extern AcemqState acemq_my_state(void);

/*
 * There are rows for the relay: set the flag, and the worker's latch if it was
 * not set.  Like all of these safe in a commit callback: never raises an error.
 */
extern void acemq_wake_worker(AcemqSlot *slot);
/* The worker has to look at something else than rows, whatever it is doing. */
extern void acemq_ask_worker(AcemqSlot *slot);
/*
 * The worker says goodbye to the broker and exits with 0.  One that has not
 * gone after ACEMQ_LEAVE_MS, because it is waiting for the broker, gets SIGTERM
 * from the launcher or the session with the hold.  Never raises an error.
 */
extern void acemq_ask_to_leave(AcemqSlot *slot);
#define ACEMQ_LEAVE_MS 200
/* Look at pg_database again, and start a worker here at once if there is none, whatever was found before. */
extern void acemq_wake_launcher(void);
/* The same for another database; InvalidOid: only look at pg_database again. */
extern void acemq_wake_launcher_for(Oid database);
/* Only the latch: something in shared memory has changed. */
extern void acemq_nudge_launcher(void);

/*
 * Keep the worker of a database away until the hold is released.  False when
 * ACEMQ_HOLDS are in force: go ahead without, the server's own wait for other
 * sessions is then all there is.
 */
extern bool acemq_hold_place(Oid database, int nest_level);
/* End this backend's holds of that nest level and deeper ones; 0: all of them. */
extern void acemq_hold_release(int nest_level);
/* The subtransaction of that level has committed: its holds belong to its parent. */
extern void acemq_hold_reparent(int nest_level);
/* Call with AcemqShared.lock held. */
extern bool acemq_is_held(Oid database);
/* A process that ends releases its holds itself; this is for one that could not.  Launcher only. */
extern void acemq_hold_drop_dead(void);

/* From settings of this process.  A hash tells whether two processes have the same URL without showing it. */
extern void acemq_slot_note_settings(AcemqSlot *slot);
extern uint32 acemq_url_hash(void);

/* Called by the worker only. */
extern void acemq_slot_set_state(AcemqSlot *slot, AcemqState state);

/* Microseconds in ACEMQ_STATE_BLOCKED since the server's start, up to now; never less than before. */
extern int64 acemq_slot_blocked_us(AcemqSlot *slot);

extern const char *const publish_failure_names[PUBLISH_FAILURES];

/* Count an outcome for an exchange and a routing key.  Called by the worker only. */
extern void acemq_slot_note_published(AcemqSlot *slot, const char *exchange, const char *routing_key, int64 lag_us,
                                      int64 publish_us);
extern void acemq_slot_note_failed(AcemqSlot *slot, const char *exchange, const char *routing_key);
extern void acemq_slot_note_unconfirmed(AcemqSlot *slot, const char *exchange, const char *routing_key,
                                        PublishFailure failure, int64 publish_us);

typedef struct SlotTexts
{
	/* palloc'd, "" when there is none */
	char *broker;
	char *last_error; /* the newer one, of a message or of the connection */
	char *connection_error;
	char *row_error; /* of a message, or of the table */
	char *held_by;
	char *scheduler_problem;
	char *chore_errors[CHORES];
	TimestampTz last_error_at; /* 0: none */
	TimestampTz connection_error_at;
	TimestampTz row_error_at;
} SlotTexts;

extern SlotTexts slot_texts(AcemqSlot *slot);

/* ---- counters.c ---- */

/* Count events of this database and their total duration.  A label may be NULL.  Never raises an error. */
extern void series_add(SeriesKind kind, const char *label1, const char *label2, const char *outcome, uint64 events,
                       int64 duration_us);

/* The number of entries that may be read. */
extern uint32 series_count(SeriesTable *table);

/* ---- consumer_stats.c ---- */

/* Show that nothing is consumed until the next worker starts. */
extern void consumer_stats_worker_ended(ConsumerStatsTable *table);

/* A palloc'd copy of the entries of this database. */
extern ConsumerStats *consumer_stats_copy(int *count);

/* Have the receiver read the definitions again if this transaction commits. */
extern void consumers_changed_at_commit(void);

#endif /* ACEMQ_SHMEM_H */
