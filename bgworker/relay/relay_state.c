/*
 * relay_state.c
 *		What acemq.status shows of the relay: its state, the oldest row, and
 *		the lane that has been held longest.
 */
#include "relay_state.h"

#include "process/fence.h"
#include "relay_memory.h"
#include "relay_upkeep.h"

#define SUMMARY_EVERY_MS 1000

static TimestampTz summary_at;

static char *
held_text(const Lane *lane, int others)
{
	StringInfoData text;

	initStringInfo(&text);
	if (others > 0)
		appendStringInfo(&text, "%d lanes are held, the longest: ", others + 1);
	appendStringInfo(&text, "lane \"%s\", message %s", lane->name, lane->held_message);
	if (lane->held_until != HELD_UNTIL_WRITTEN)
		appendStringInfo(&text, ", until %s", timestamptz_to_str(lane->held_until));
	return text.data;
}

/* The oldest row we know of, and the lane that has been held longest. */
static void
summarize(void)
{
	TimestampTz oldest = earlier_deadline(upkeep_oldest_unread(), memory_oldest());
	Lane *lane;
	Lane *longest = NULL;
	int nheld = 0;
	HASH_SEQ_STATUS status;

	summary_at = relay.now + SUMMARY_EVERY_MS * INT64CONST(1000);
	lanes_begin_scan(&status);
	while ((lane = hash_seq_search(&status)) != NULL)
	{
		if (lane->left_from == 0)
			continue;
		oldest = earlier_deadline(oldest, lane->left_since);
		nheld += lane->held ? 1 : 0;
		if (lane->held && (longest == NULL || lane->left_since < longest->left_since))
			longest = lane;
	}
	pg_atomic_write_u64(&relay.slot->backlog.oldest, (uint64) oldest);
	pg_atomic_write_u64(&relay.slot->relay.held_since, longest ? (uint64) longest->left_since : 0);
	acemq_slot_set_held_by(relay.slot, longest ? held_text(longest, nheld - 1) : "");
}

void
state_show(void)
{
	AcemqState state;

	if (fence_state() == FENCE_UNKNOWN)
		state = ACEMQ_STATE_STARTING;
	else if (fence_state() == FENCE_COPY)
		state = ACEMQ_STATE_FENCED;
	else if (!fence_may_run())
		state = ACEMQ_STATE_PAUSED;
	else if (link_conn(relay.link) == NULL)
		state = ACEMQ_STATE_DISCONNECTED;
	else if (broker_is_blocked(link_conn(relay.link)))
		state = ACEMQ_STATE_BLOCKED;
	else
		state = memory_rows() > 0 ? ACEMQ_STATE_RELAYING : ACEMQ_STATE_IDLE;

	if (pg_atomic_read_u32(&relay.slot->state) != (uint32) state)
	{
		if (state == ACEMQ_STATE_FENCED)
			ereport(WARNING, (errmsg("acemq: this database is a copy of another one and does not relay"),
			                  errhint("Call acemq.relay_resume() if it is meant to talk to the broker.")));
		acemq_slot_set_state(relay.slot, state);
		ConditionVariableBroadcast(&relay.slot->progress);
	}
	pg_atomic_write_u64(&relay.slot->relay.in_flight, publisher_in_flight(relay.publisher));
	/* No confirm would end the alarm once the rows are gone. */
	pg_atomic_write_u64(&relay.slot->relay.unconfirmed_since,
	                    lanes_count() > 0 ? publisher_unconfirmed_since(relay.publisher) : 0);
	if (relay.now >= summary_at || (memory_rows() == 0 && lanes_count() == 0))
		summarize();
}
