/*
 * slot.h
 *		The state and the counters of one served database.
 *
 * The extension keeps one slot per database in shared memory (src/shmem/shmem.h).
 * acemq-relay keeps one in its own memory, and reports it to the database.
 */
#ifndef ACEMQ_SLOT_H
#define ACEMQ_SLOT_H

#include "base/acemq.h"
#include "consumer_stats.h"
#include "counter_list.h"
#include "series.h"

#include "datatype/timestamp.h"
#include "port/atomics.h"
#include "storage/condition_variable.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "storage/spin.h"

/* Order and names are those of acemq.status.state. */
typedef enum AcemqState
{
	ACEMQ_STATE_STARTING,     /* worker process is starting, or none runs */
	ACEMQ_STATE_RELAYING,     /* connected, rows in memory */
	ACEMQ_STATE_IDLE,         /* connected, nothing to do */
	ACEMQ_STATE_DISCONNECTED, /* no connection to the broker (or no URL) */
	ACEMQ_STATE_BLOCKED,      /* broker sent connection.blocked */
	ACEMQ_STATE_PAUSED,       /* relay_pause() or acemq.relay = off */
	ACEMQ_STATE_FENCED,       /* copy of another database: until relay_resume() */
	ACEMQ_STATE_NEEDS_RESTART /* library and SQL version do not fit */
} AcemqState;

extern const char *acemq_state_name(AcemqState state);

/* Why the last try to connect did not succeed. */
typedef enum AcemqConnectProblem
{
	ACEMQ_CONNECT_FINE,          /* it did, or there was none yet */
	ACEMQ_CONNECT_UNREACHABLE,   /* name, TCP, TLS, handshake, timeout */
	ACEMQ_CONNECT_LOGIN_REFUSED, /* wrong credentials or virtual host */
	ACEMQ_CONNECT_MISCONFIGURED  /* password file or TLS file cannot be used */
} AcemqConnectProblem;

/* Settings as the worker has them; a session may have others. */
#define ACEMQ_WORKER_READ_SETTINGS 1 /* the bits below are known */
#define ACEMQ_WORKER_HAS_URL       2
#define ACEMQ_WORKER_RELAY_ON      4

/* Bits of AcemqSlot.wake: see acemq_wake_worker(), acemq_ask_worker(). */
#define ACEMQ_WAKE_ROWS  1
#define ACEMQ_WAKE_ASKED 2

/* What the worker of a database found out there; the launcher acts on it when the worker has ended. */
typedef enum AcemqFinding
{
	ACEMQ_FOUND_NOTHING_YET, /* has not looked */
	ACEMQ_FOUND_BUSY,        /* the extension is being created, altered or dropped */
	ACEMQ_FOUND_ABSENT,      /* no extension here */
	ACEMQ_FOUND_OVER_LIMIT,  /* extension is here, but acemq.max_databases others are served already */
	ACEMQ_FOUND_FENCED,      /* a copy: it has no worker, and keeps its slot only until another database needs it */
	ACEMQ_FOUND_SERVED       /* extension is here; stays while the slot keeps its database */
} AcemqFinding;

/* The consumer of the ladder's control queue. */
typedef enum AcemqSchedulerState
{
	ACEMQ_SCHEDULER_OFF,           /* acemq.scheduler = off, no URL, or a fenced copy */
	ACEMQ_SCHEDULER_DISCONNECTED,  /* no connection */
	ACEMQ_SCHEDULER_NOT_CONSUMING, /* connected, but the control queue cannot be consumed now */
	ACEMQ_SCHEDULER_CONSUMING,
	ACEMQ_SCHEDULER_BLOCKED /* the broker takes no publishes */
} AcemqSchedulerState;

/* Ids from lo to hi inclusive, added by a transaction that committed after the worker had read past lo. */
typedef struct AcemqRange
{
	uint64 lo;
	uint64 hi;
} AcemqRange;

#define ACEMQ_LATE_RANGES  512
#define ACEMQ_FREED_RANGES 64

/* Lag histogram: bucket i holds lags in [2^(i/4), 2^((i+1)/4)) * 10 us; two halves, one filled while the other is kept. */
#define ACEMQ_LAG_BUCKETS 128

/*
 * What became of the messages to one exchange and routing key.  The first so
 * many pairs since the server's start have counters of their own; the rest
 * share the last entry.
 */
#define ACEMQ_TARGETS      256
#define ACEMQ_TARGET_OTHER ACEMQ_TARGETS
#define ACEMQ_TARGET_INDEX 1024 /* a power of two, several times ACEMQ_TARGETS */
#define ACEMQ_TARGET_NAME  256  /* bytes of a name, its zero included */

/* What the AceMQ libraries call a publish that was not confirmed. */
typedef enum PublishFailure
{
	PUBLISH_UNROUTABLE,
	PUBLISH_REFUSED, /* never written */
	PUBLISH_FAILED,  /* nacked, or left without an answer */
	PUBLISH_FAILURES
} PublishFailure;

typedef struct AcemqTarget
{
	/* written once, before AcemqTargets.ntargets says that the entry is there; valid UTF-8, cut to fit */
	uint64 hash;
	char exchange[ACEMQ_TARGET_NAME];
	char routing_key[ACEMQ_TARGET_NAME];

	pg_atomic_uint64 published;
	pg_atomic_uint64 failed;
	pg_atomic_uint64 lag_us;     /* sum over the published ones */
	pg_atomic_uint64 publish_us; /* the same, from the publish on */
	pg_atomic_uint64 unconfirmed[PUBLISH_FAILURES];
	pg_atomic_uint64 unconfirmed_us[PUBLISH_FAILURES];
} AcemqTarget;

/* In AcemqFetch.fetched beside an id: given back to the table, but it may be in the broker. */
#define ACEMQ_FETCHED_BEFORE (UINT64CONST(1) << 63)

/* Rows that the relay's forward scan would miss.  Backends report them (wake.c); the relay takes the reports. */
typedef struct AcemqCommits
{
	/* 1: a transaction that has changed the outbox was prepared, and whoever ends it cannot tell the worker. */
	pg_atomic_uint32 prepared;

	/*
	 * Highest id the worker's forward scan may already have passed, or
	 * PG_UINT64_MAX while a scan is under way.  The worker raises it before
	 * it takes its snapshot, so a commit either is visible to that snapshot
	 * or finds its own ids at or below the cursor and reports them as late.
	 */
	pg_atomic_uint64 scan_cursor;
	slock_t late_mutex; /* guards the four below */
	int nlate;
	AcemqRange late[ACEMQ_LATE_RANGES];
	/* Of rows that a lane may be held for, and that are gone now or no longer to be waited for. */
	int nfreed;
	AcemqRange freed[ACEMQ_FREED_RANGES];
} AcemqCommits;

/* From the relay to outbox_cancel. */
typedef struct AcemqFetch
{
	/*
	 * Ids that the worker holds in memory (0: unused entry), and a counter
	 * that is odd while the worker is reading rows.  See wake.h and
	 * bgworker/README.md, "Cancel".
	 */
	pg_atomic_uint32 fetch_epoch;
	ConditionVariable fetch_done;
	pg_atomic_uint64 fetched[ACEMQ_MAX_ROWS_IN_MEMORY]; /* 0: free */
} AcemqFetch;

/* The size of the outbox.  Commits add to it; the relay subtracts and recounts. */
typedef struct AcemqBacklog
{
	pg_atomic_uint64 pending;             /* int64: rows, committed or prepared, neither sent nor retired */
	pg_atomic_uint32 pending_approximate; /* 1 until counted: after a start, or where rows came uncounted */
	pg_atomic_uint64 retired;
	pg_atomic_uint64 oldest;  /* TimestampTz of the oldest unsent row the worker knows, 0: none */
	pg_atomic_uint64 added;   /* rows committed by backends since the server's start */
	pg_atomic_uint64 changes; /* commits that changed pending or retired, whatever they did */
} AcemqBacklog;

/* Written by the worker's purges. */
typedef struct AcemqHousekeeping
{
	pg_atomic_uint64 claims_purged; /* expired rows of the idempotency store that the worker removed */
	pg_atomic_uint64 outbox_purged; /* published rows that the worker removed after acemq.outbox_retention */
} AcemqHousekeeping;

/* Written by the relay and its link. */
typedef struct AcemqRelayStats
{
	RELAY_COUNTERS(DECLARE_ATOMIC_COUNTER)
	pg_atomic_uint64 in_flight;
	pg_atomic_uint64 failures_written; /* those that the table shows */
	pg_atomic_uint64 overtaken;        /* rows that were confirmed while an earlier row of their lane had failed */
	pg_atomic_uint64
	    login_refused; /* logins the broker refused when all of the list had their turn: see outbox_sweep */
	pg_atomic_uint32 connect_problem; /* AcemqConnectProblem */
	pg_atomic_uint64 shut_out_since;  /* TimestampTz since when every turn has failed, or 0 */
	pg_atomic_uint64 held_since; /* TimestampTz of the oldest message in the lane that held_by names, 0: none is held */

	/* TimestampTz since when the relay's publishes time out or are nacked, and none is confirmed; 0: they are not. */
	pg_atomic_uint64 unconfirmed_since;
	/* TimestampTz from which sending counts as stalled, if a message is known to be due: see relay_progress.c. */
	pg_atomic_uint64 stalled_at;
	pg_atomic_uint32 knows_due;
} AcemqRelayStats;

/* Written by the scheduler; see core/wire/ladder.h. */
typedef struct AcemqSchedulerStats
{
	SCHEDULER_COUNTERS(DECLARE_ATOMIC_COUNTER)
	pg_atomic_uint32 scheduler_state; /* AcemqSchedulerState */
	pg_atomic_uint64 scheduler_since; /* TimestampTz */
	pg_atomic_uint64 ladder_seen_at;  /* TimestampTz: all its objects were declared last; 0: not yet by this worker */
	pg_atomic_uint32 rungs_differ;    /* bit i: the queue of ladder_rungs[i] is another one, or cannot be had */
	pg_atomic_uint32 ladder_down;     /* 1: the control queue is not known to be up, so nothing may go onto a rung */
	pg_atomic_uint32 ladder_problems; /* how many of them are not as they should be: scheduler_problem says which */
} AcemqSchedulerStats;

/* Owned by durations.c. */
typedef struct AcemqLags
{
	pg_atomic_uint32 lag_half;  /* which half is being filled */
	pg_atomic_uint64 lag_since; /* TimestampTz the current half began */
	pg_atomic_uint32 lag[2][ACEMQ_LAG_BUCKETS];
} AcemqLags;

/* Counters by exchange and routing key, owned by counters.c. */
typedef struct AcemqTargets
{
	pg_atomic_uint32 ntargets;
	uint16 target_index[ACEMQ_TARGET_INDEX]; /* by hash: entry + 1, 0: free; the worker's alone */
	AcemqTarget targets[ACEMQ_TARGETS + 1];
} AcemqTargets;

/* Work that is retried for ever while messages flow, so that only the doctor can tell anybody of its failure. */
typedef enum AcemqChore
{
	CHORE_PASS_ON, /* the ladder's messages */
	CHORE_DECLARE,
	CHORE_LOAD_DECLARATIONS,
	CHORE_RECORD_DECLARATIONS,
	CHORE_COUNT_QUEUES,
	CHORE_LIST_QUEUES,
	CHORE_STORE_COUNTS,
	CHORE_PURGE,
	CHORE_PURGE_KEYS, /* in acemq-relay, these two are part of CHORE_PURGE */
	CHORE_PURGE_SENT,
	CHORE_READ_CONSUMERS,
	CHORE_RESEND_STEPS,
	CHORE_WATCH_VIEWS,
	CHORES
} AcemqChore;

/* The names under which sql/common/monitoring finds their errors. */
extern const char *const chore_facts[CHORES];

/* Texts, and what has to be read together; guarded by text_lock. */
typedef struct AcemqTexts
{
	LWLock text_lock;
	char broker[256];                  /* scheme://host:port/vhost, product and version; never a user or password */
	char last_error[ACEMQ_ERROR_TEXT]; /* of a message or a channel */
	TimestampTz last_error_at;
	char connection_error[ACEMQ_ERROR_TEXT]; /* why there was no connection, or no publishing, the last time */
	TimestampTz connection_error_at;
	char scheduler_problem
	    [ACEMQ_ERROR_TEXT]; /* why it does not consume, or what of the ladder does not match; "": nothing */
	char chore_errors[CHORES][ACEMQ_ERROR_TEXT]; /* "": it works */
	char held_by[256];                           /* the longest held lane and why, for doctor() */
	int64 blocked_us;                            /* time in ACEMQ_STATE_BLOCKED, the present one not included */
	TimestampTz blocked_at;                      /* when the present one began; 0: not blocked */
} AcemqTexts;

typedef struct AcemqSlot
{
	/* ---- identity; changed under AcemqShared.lock ---- */
	Oid database;        /* InvalidOid: slot is free */
	pid_t worker_pid;    /* 0: no worker attached */
	pid_t last_pid;      /* of the one that has attached since it was launched, there or gone; 0: not yet */
	Latch *worker_latch; /* NULL: none; read without a lock, see acemq_wake_worker() */
	TimestampTz worker_started_at;
	bool launched;         /* launcher asked for a worker and has not seen it end */
	bool ended_on_request; /* that worker went because it was told to, not for an error */
	AcemqFinding finding;

	/* worker, go: see acemq_ask_to_leave(); cleared when the next one attaches, which looks at everything again */
	pg_atomic_uint32 leave;

	/* ---- from backends to the worker ---- */
	pg_atomic_uint32 wake;      /* ACEMQ_WAKE_...; set before the latch, cleared before the table is read */
	pg_atomic_uint32 retry_now; /* set before wake: try to connect soon, somebody may have mended what was wrong */

	pg_atomic_uint32 topology_repeated;  /* a transaction has repeated a declaration; cleared by the applier */
	pg_atomic_uint64 topology_requested; /* calls of topology_wait() */
	pg_atomic_uint64 topology_served;    /* those for which the applier has finished a pass */

	/* ---- what status() shows ---- */
	ConditionVariable progress;       /* broadcast after every settle, failed attempt and change of state */
	pg_atomic_uint32 state;           /* AcemqState */
	pg_atomic_uint64 state_since;     /* TimestampTz */
	pg_atomic_uint32 worker_settings; /* ACEMQ_WORKER_... */
	pg_atomic_uint32 worker_url_hash; /* acemq_url_hash() in the worker */

	/* ---- one part per owner ---- */
	AcemqCommits commits;
	AcemqFetch fetch;
	AcemqBacklog backlog;
	AcemqHousekeeping housekeeping;
	AcemqRelayStats relay;
	AcemqSchedulerStats scheduler;
	AcemqLags lags;
	AcemqTargets by_target;
	AcemqTexts texts;
	SeriesTable series;
	ConsumerStatsTable consumers;
} AcemqSlot;

/* The entries of RELAY_COUNTERS and SCHEDULER_COUNTERS, for those who go through all of them. */
typedef struct SlotCounter
{
	const char *name;
	Size offset; /* in AcemqSlot */
} SlotCounter;

extern const SlotCounter slot_counters[]; /* the last one has no name */
extern pg_atomic_uint64 *slot_counter(AcemqSlot *slot, const SlotCounter *counter);

/* Texts are made valid UTF-8 of one line, and cut to fit.  Called by the worker only. */
extern void acemq_slot_set_error(AcemqSlot *slot, const char *text);
extern void acemq_slot_set_connection_error(AcemqSlot *slot, const char *text);
extern void acemq_slot_set_broker(AcemqSlot *slot, const char *text);
extern void acemq_slot_set_held_by(AcemqSlot *slot, const char *text);
extern void acemq_slot_set_scheduler_problem(AcemqSlot *slot, const char *text);
extern void acemq_slot_set_chore_error(AcemqSlot *slot, AcemqChore chore, const char *text);
extern void acemq_slot_set_scheduler_state(AcemqSlot *slot, AcemqSchedulerState state);
extern const char *acemq_scheduler_state_name(AcemqSchedulerState state);

/* Lag in microseconds: from the add (or the due time of a row with not_before) to the confirm. */
extern void acemq_slot_note_lag(AcemqSlot *slot, int64 lag_us, TimestampTz now);
/* Quantile q (0..1) of both halves in seconds, or -1 when there is none. */
extern double acemq_slot_lag_quantile(AcemqSlot *slot, double q);

#endif /* ACEMQ_SLOT_H */
