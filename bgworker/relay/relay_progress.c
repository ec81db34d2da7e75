/*
 * relay_progress.c
 *		Notice that a due message is not being sent, whatever the cause.
 *
 * The relay makes progress while its oldest due message keeps changing, however
 * long the backlog is.  It publishes the time from which the lack of that counts
 * as a stall.  The doctor compares it with the clock, so it also reports a worker
 * that hangs or is gone.
 */
#include "relay_progress.h"

#include "config/guc.h"
#include "fence/fence.h"
#include "lanes.h"
#include "link/send_log.h"
#include "relay/table/outbox_row.h"
#include "relay_cursor.h"
#include "topology/applier.h"
#include "topology/holds.h"

/* And a poll interval, because the oldest unread message is looked up only at polls. */
#define STALL_MS 7000

static struct
{
	TimestampTz oldest;
	TimestampTz at; /* of the last progress */
} progress;

static TimestampTz
stalled_at(void)
{
	return TimestampTzPlusMilliseconds(progress.at, STALL_MS + acemq_poll_interval);
}

/* Many scheduled messages can have one due time, so the oldest may seem not to change. */
void
progress_note_sent(TimestampTz due_since)
{
	if (due_since <= progress.oldest)
		progress.at = relay.now;
}

/* NULL if the last error of a message or of the connection says it better. */
static const char *
known_cause(bool waits_for_standby)
{
	TimestampTz shut_out_since = (TimestampTz) pg_atomic_read_u64(&relay.slot->relay.shut_out_since);
	TimestampTz error_at = relay.slot->texts.last_error_at; /* only this process writes it */
	Publish *unconfirmed = NULL;

	if (!relay_may_send())
		return NULL;
	if (shut_out_since != 0)
		return error_at >= shut_out_since ? NULL : "a lock keeps the worker from its tables";
	if (topology_is_pending())
		return topology_obstacle();
	if (lanes_wait_for_routes() && holds_obstacle() != NULL)
		return holds_obstacle();
	if (waits_for_standby)
		return "it waits for a synchronous standby";
	if (publisher_in_flight(relay.publisher) > 0)
		unconfirmed = dlist_head_element(Publish, node, publisher_publishes(relay.publisher));
	if (unconfirmed != NULL && publisher_is_overdue(relay.publisher, unconfirmed, STALL_MS / 2))
		return psprintf("the broker has not confirmed message \"%s\"", ((OutboxRow *) unconfirmed->token)->message_id);
	if (cursor_oldest_locked() == progress.oldest)
		return "its row is locked";
	return error_at >= progress.oldest ? NULL : "see acemq.outbox_pending";
}

void
progress_watch(TimestampTz oldest, bool waits_for_standby)
{
	AcemqSlot *slot = relay.slot;
	const char *cause;

	/* A worker that is shut out of the table does not learn what is due. */
	if (oldest == 0 && (int64) pg_atomic_read_u64(&slot->backlog.pending) > 0)
		oldest = (TimestampTz) pg_atomic_read_u64(&slot->relay.shut_out_since);
	if (!fence_may_run())
		oldest = 0;
	if (progress.oldest == 0 || oldest == 0 || oldest > progress.oldest)
		progress.at = relay.now;
	progress.oldest = oldest;

	/* Without a known message, the doctor uses this only if the worker has not taken a commit's signal. */
	pg_atomic_write_u64(&slot->relay.stalled_at,
	                    oldest != 0 ? stalled_at() : Max(stalled_at(), cursor_poll_at() + USECS_PER_SEC));
	pg_atomic_write_u32(&slot->relay.knows_due, oldest != 0);
	if (relay.now >= stalled_at() && (cause = known_cause(waits_for_standby)) != NULL)
		send_log_stall(slot, psprintf("a due message is not being sent: %s", cause));
}

TimestampTz
progress_next_deadline(void)
{
	return progress.oldest != 0 && relay.now < stalled_at() ? stalled_at() + USECS_PER_SEC : 0;
}
