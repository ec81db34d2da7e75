/*
 * counter_list.h
 *		The counters that the extension and acemq-relay both keep.
 *
 * Each list calls X(name) for its counters.  An entry declares the member of a
 * struct, and reports it to SQL under that name, in both installs.
 */
#ifndef ACEMQ_COUNTER_LIST_H
#define ACEMQ_COUNTER_LIST_H

/* clang-format off */

/* Members of AcemqRelayStats, in slot.h. */
#define RELAY_COUNTERS(X) \
	X(published) \
	X(publish_us)    /* from publish to confirm, in acemq-relay */ \
	X(failed)        /* failed attempts = returned + nacked + refused */ \
	X(returned) \
	X(dropped)       /* returned by an exchange that is declared with unroutable => 'drop' */ \
	X(nacked) \
	X(reconnects) \
	X(resent)        /* rows published again after a loss: possible duplicates */ \
	X(skipped_turns) /* loop iterations that were skipped because a lock was not free */

/* Members of AcemqSchedulerStats, in slot.h. */
#define SCHEDULER_COUNTERS(X) \
	X(ladder_scheduled) /* messages of this database that went onto the ladder, or out at once */ \
	X(ladder_delivered) /* arrived at their target, whoever scheduled them */ \
	X(ladder_hops)      /* publishes onto a rung */ \
	X(ladder_malformed) /* dropped */

/* Members of ConsumerCounters, in consumer_stats.h. */
#define CONSUMER_COUNTERS(X) \
	X(attempts)  /* sum of the attempt numbers, over all outcomes */ \
	X(unkeyed) \
	X(unordered) /* finished without the key of ordered_by */ \
	X(passed_over) /* by a stream reader, because of its option "events"; they are no attempts */ \
	X(answered) \
	X(refused)   /* see JobResult */ \
	X(unanswerable) \
	X(crashes)   /* handler processes that ended in the middle of a message */ \
	X(absorbed)  /* errors that led to a split or a repeat, and cost no attempt */ \
	X(batches)   /* calls of a handler that takes an array, without those that were split */ \
	X(batched)   /* the messages in them */

/* clang-format on */

#define DECLARE_COUNTER(name)        int64 name;
#define DECLARE_ATOMIC_COUNTER(name) pg_atomic_uint64 name;

#endif /* ACEMQ_COUNTER_LIST_H */
