/*
 * lanes.h
 *		Lanes: which rows may go out, in which order (docs/reference/protocol.md,
 *		section 2.2).
 *
 * A lane is an ordering key, or else an exchange (of a row for the ladder:
 * the ladder's), or else (default exchange, a consumer's copy) an exchange and a
 * routing key.  Only lanes with something going on are kept: rows in memory, a
 * failed row that holds the others, or rows that were left in the table.
 *
 * Pure bookkeeping: knows no statement and no broker.
 */
#ifndef ACEMQ_LANES_H
#define ACEMQ_LANES_H

#include "relay/table/outbox_row.h"
#include "relay_context.h"

#include "lib/pairingheap.h"
#include "utils/hsearch.h"

/* Beyond so many, a key gets a lane only if its row could be tried: see relay_keys.c.  A build for tests has its own limit. */
#ifndef RELAY_LANES_MAX
#define RELAY_LANES_MAX 100000
#endif

/* A lane's text is up to 255 bytes and there may be 100,000 failed ones: the table is keyed by a 128-bit hash instead. */
typedef struct LaneKey
{
	uint64 hash[2];
} LaneKey;

typedef enum LaneKind
{
	LANE_ORDERING_KEY, /* strict: one row on the wire at a time */
	LANE_EXCHANGE,     /* pipelined */
	LANE_ROUTE         /* exchange and routing key; pipelined */
} LaneKind;

/* Written by the pace_ functions. */
typedef struct LanePace
{
	double rate; /* confirms per microsecond; 0: not known yet */
	int nrated;  /* confirms since rate_from */
	TimestampTz rate_from;
	int64 round_trip;       /* microseconds, with few rows on the wire; 0: being measured */
	int64 trips_us;         /* sum of those measured so far ... */
	int ntrips;             /* ... and how many */
	TimestampTz trips_from; /* of rows sent since then */
} LanePace;

struct Lane
{
	LaneKey key; /* hash key: must be first */
	LaneKind kind;
	char *name;     /* UTF-8, palloc'd; of a route, the routing key */
	char *exchange; /* of a route, else NULL */

	/* ---- written by relay_memory.c ---- */
	dlist_head waiting; /* OutboxRow.node, in the order they will go out */
	int nwaiting;
	int on_wire;
	bool on_probe;             /* the row that was sent last went on a probe channel */
	int nrows;                 /* these, and those whose failed attempt is not written down yet */
	Size wire_bytes;           /* of the bodies on the wire */
	Size bytes;                /* of its rows in memory, unless they are extra */
	TimestampTz last_progress; /* of an outcome, or when the first row came in */

	LanePace pace;

	/* ---- written by lanes.c ---- */
	bool in_ready_list;
	dlist_node ready; /* in lanes_ready() while the lane may be able to publish */

	/* Either one: rows go out one at a time, on a channel whose death harms nobody, until one is confirmed. */
	bool suspect;   /* a row has failed, or was in flight when a channel died */
	bool slow;      /* its confirms timed out */
	int slow_count; /* times in a row, for the back-off */

	/* Held: nothing goes out before held_until, because of held_row. */
	bool held;
	TimestampTz held_until;
	int64 held_row;
	char *held_message; /* its message id and destination, palloc'd; NULL when not held */
	pairingheap_node held_node;
	dlist_node holding; /* in lanes_holding() */

	/* Rows of this lane from this id on have to be read from the table again; 0: none. */
	int64 left_from;
	TimestampTz left_since; /* none of them could have gone out before */
	bool requeued;          /* some of them have become due and were given new ids */
	LaneTimers timers;      /* are read with them, whatever their ids */
	bool in_left_list;
	/* Its next row wants a probe channel and many others do too: it is not in lanes_left() meanwhile. */
	bool probe_backlog;
	dlist_head *waits_in;     /* the same because of that row's route: see holds.h and relay_routes.c */
	uint64 probe_of;          /* where that row goes: relay_trust.c */
	Size left_size;           /* of the next row left, if there was no room for it; else 0 */
	TimestampTz locked_until; /* somebody has the first row left locked: not read before; 0: not known to be */
	pairingheap *ranked_in;   /* by left_since, while it has rows left; else NULL */
	pairingheap_node rank;
	dlist_node left; /* in lanes_left() while it is neither held nor complete */
};

/* A hold that lasts until a failed attempt is written down. */
#define HELD_UNTIL_WRITTEN PG_INT64_MAX

/* Start without any lane. */
extern void lanes_reset(void);
extern long lanes_count(void);
extern void lanes_begin_scan(HASH_SEQ_STATUS *status);

/* The lane of a row, created if it is not there. */
extern Lane *lane_of_row(const OutboxRow *row);
extern bool lane_is_unused(const Lane *lane);
/* Forget the lane if nothing is going on in it.  The pointer is invalid afterwards. */
extern void lane_forget_if_unused(Lane *lane);

/* ---- health ---- */

extern void lane_suspect(Lane *lane);
/* A row was confirmed.  True if it has overtaken one that failed. */
extern bool lane_confirmed(Lane *lane, const OutboxRow *row);
extern void lane_timed_out(Lane *lane, const OutboxRow *row);
extern bool lane_moves(const Lane *lane);
extern bool lane_is_stalled_key(const Lane *lane);
extern bool lane_lags(const Lane *lane);

/* ---- rows left in the table ---- */

/* Lanes that have some, and may be read.  Suspect ones can be very many, so the others do not queue behind them. */
extern dlist_head *lanes_left(bool suspect);
/* The first of them, which becomes the last. */
extern Lane *lanes_next_left(bool suspect);
/* Of the lanes that have some and are held, or are not: the one with the earliest left_since, or NULL. */
extern const Lane *lanes_longest_left(bool held);
/* How many lanes have some and are held. */
extern int lanes_count_held(void);
/* Rows of the lane from id on stay in the table and are read again later. */
extern void lane_leave_from(Lane *lane, int64 id, TimestampTz since);
/* The same for a row that is about to get a new id, which will not be below `id`. */
extern void lane_leave_requeued(Lane *lane, int64 id, TimestampTz since);
/* The same for a timer that keeps its id.  The lane's other rows are then left from `id` on. */
extern void lane_leave_timer(Lane *lane, const OutboxRow *timer, int64 id);
extern bool lane_lists_timer(const Lane *lane, int64 id);
/* They have been read up to (excluding) `next`, 0: all.  The rest could not have gone out before `since`. */
extern void lane_left_read(Lane *lane, int64 next, TimestampTz since);
/* The first of them waits for so much memory, or for a lock until then; 0: it does not. */
extern void lane_wait_for_bytes(Lane *lane, Size size);
extern void lane_wait_for_lock(Lane *lane, TimestampTz until);
/* One pipelined lane that has rows left, or NULL: the forward scan passes over it. */
extern const Lane *lanes_backlog(void);
extern void lanes_set_backlog(Lane *lane);

/* Not to be read until one of the next two says so; `of` is a destination. */
extern void lane_wait_for_probe(Lane *lane, uint64 of);
/* Let so many of the lanes that wait for a probe channel be read again; or of those whose next row goes there. */
extern void lanes_resume_probes(int count);
extern void lanes_resume_probes_of(uint64 of, int count);
extern bool lanes_wait_for_probes(void);

/* Not to be read until it is among the `count` lanes that have waited longest for their routes. */
extern void lane_wait_for_route(Lane *lane);
extern void lanes_resume_routes(int count);
extern bool lanes_wait_for_routes(void);

/* The same in a list of the caller's. */
extern void lane_wait_in(Lane *lane, dlist_head *list);
extern void lanes_resume_from(dlist_head *list, int count);

/* ---- holds ---- */

/* Held lanes; those that were checked longest ago come first. */
extern dlist_head *lanes_holding(void);
extern void lane_hold(Lane *lane, const OutboxRow *row, TimestampTz until);
/* The row that holds it was checked, and is not to be waited for beyond `until`. */
extern void lane_hold_checked(Lane *lane, TimestampTz until);
/* Open the lanes whose hold has run out. */
extern void lanes_release(void);
/* 0 when nothing is held. */
extern TimestampTz lanes_next_release_at(void);

/* ---- lanes that may be able to publish ---- */

extern dlist_head *lanes_ready(void);
extern void lane_mark_ready(Lane *lane);
extern void lane_unmark_ready(Lane *lane);
/* Move a ready lane to the front. */
extern void lane_prefer(Lane *lane);

extern void pace_sent(Lane *lane, const OutboxRow *row);
extern void pace_confirmed(Lane *lane, TimestampTz sent_at);
extern int pace_window(const Lane *lane);

#endif /* ACEMQ_LANES_H */
