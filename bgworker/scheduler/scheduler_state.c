/*-------------------------------------------------------------------------
 *
 * scheduler_state.c
 *		What acemq.status shows of the scheduler: its state, and what is the
 *		matter with it, which the log is told too.
 *
 * May depend on: scheduler_internal.h, src/config/guc.h, src/base/text.h.
 *
 *-------------------------------------------------------------------------
 */
#include "scheduler_internal.h"

#include "lib/stringinfo.h"
#include "utils/timestamp.h"

#include "base/text.h"
#include "config/guc.h"

#define LOG_AGAIN_MS INT64CONST(60000)

static void show_problem(Scheduler *scheduler);
static bool is_stuck(Scheduler *scheduler);

static AcemqSchedulerState
current_state(Scheduler *scheduler, const char *off_because)
{
	BrokerConn *conn = link_conn(scheduler->link);

	if (off_because != NULL && !(acemq_scheduler && scheduler->permission == SCHEDULER_NOT_KNOWN_YET))
		return ACEMQ_SCHEDULER_OFF;
	if (conn == NULL)
		return ACEMQ_SCHEDULER_DISCONNECTED;
	if (broker_is_blocked(conn))
		return ACEMQ_SCHEDULER_BLOCKED;
	return scheduler->consuming ? ACEMQ_SCHEDULER_CONSUMING : ACEMQ_SCHEDULER_NOT_CONSUMING;
}

static void
show_text(Scheduler *scheduler, const char *text)
{
	if (scheduler->shown_known && strncmp(scheduler->shown, text, sizeof(scheduler->shown) - 1) == 0)
		return;
	strlcpy(scheduler->shown, text, sizeof(scheduler->shown));
	scheduler->shown_known = true;
	acemq_slot_set_scheduler_problem(scheduler->slot, text);
}

void
scheduler_show_state(Scheduler *scheduler, const char *off_because)
{
	AcemqSchedulerState state = current_state(scheduler, off_because);

	if (state == ACEMQ_SCHEDULER_OFF)
		show_text(scheduler, off_because);
	else if (state == ACEMQ_SCHEDULER_DISCONNECTED)
		scheduler->shown_known = false; /* the link shows why */
	else
		show_problem(scheduler);
	acemq_slot_set_scheduler_state(scheduler->slot, state);
}

static void
show_problem(Scheduler *scheduler)
{
	bool fresh = scheduler->now - scheduler->trouble_at < SCHEDULER_TROUBLE_MS * 1000;
	bool well = scheduler->consuming && !broker_is_blocked(link_conn(scheduler->link)) && !is_stuck(scheduler);
	StringInfoData text;

	if (scheduler->trouble_at != 0 && well && !fresh)
		scheduler->trouble_at = 0;
	if (scheduler->now - scheduler->detour_at >= SCHEDULER_TROUBLE_MS * 1000)
		scheduler->detour_at = 0;
	initStringInfo(&text);
	if (scheduler->trouble_at != 0)
		appendStringInfo(&text, "at %s: %s", timestamptz_to_str(scheduler->trouble_at), scheduler->trouble);
	if (scheduler->ladder_problem[0] != '\0')
		appendStringInfo(&text, "%s%s", text.len > 0 ? "; " : "", scheduler->ladder_problem);
	if (scheduler->detour_at != 0)
		appendStringInfo(&text, "%sat %s: %s", text.len > 0 ? "; " : "", timestamptz_to_str(scheduler->detour_at),
		                 scheduler->detour);
	show_text(scheduler, text.data);
}

/* Is something held that the broker does not take at all? */
static bool
is_stuck(Scheduler *scheduler)
{
	dlist_iter iter;

	dlist_foreach (iter, &scheduler->moves)
	{
		if (dlist_container(Move, node, iter.cur)->refused)
			return true;
	}
	return false;
}

void
scheduler_note_trouble(Scheduler *scheduler, const char *what, const char *detail)
{
	char text[ACEMQ_ERROR_TEXT];

	if (detail != NULL)
		snprintf(text, sizeof(text), "%s: %s", what, detail);
	else
		strlcpy(text, what, sizeof(text));
	if (strcmp(text, scheduler->trouble) != 0 || scheduler->now - scheduler->trouble_logged_at >= LOG_AGAIN_MS * 1000)
	{
		ereport(LOG, (errmsg("acemq: scheduler: %s", text)));
		scheduler->trouble_logged_at = scheduler->now;
	}
	strlcpy(scheduler->trouble, text, sizeof(scheduler->trouble));
	scheduler->trouble_at = scheduler->now;
}

/*
 * A missing target may have thousands of messages, each of which comes back
 * every ten seconds.  Its names are whatever somebody has put into a header.
 */
void
scheduler_note_detour(Scheduler *scheduler, const WaitingMessage *waiting, const char *why)
{
	char text[ACEMQ_ERROR_TEXT];

	snprintf(
	    text, sizeof(text),
	    "a message is not taken by its target and goes around the ladder until it is (exchange \"%s\", routing key "
	    "\"%s\"): %s",
	    waiting->exchange, waiting->routing_key, why);
	text_clean(scheduler->detour, sizeof(scheduler->detour), text, strlen(text));
	scheduler->detour_at = scheduler->now;
	scheduler->detours_unlogged++;
	if (scheduler->detours_logged_at != 0 && scheduler->now - scheduler->detours_logged_at < LOG_AGAIN_MS * 1000)
		return;
	ereport(LOG, (errmsg("acemq: scheduler: %s", scheduler->detour),
	              errdetail("Attempts that ended so since the last line of this kind: %llu.",
	                        (unsigned long long) scheduler->detours_unlogged)));
	scheduler->detours_unlogged = 0;
	scheduler->detours_logged_at = scheduler->now;
}

/* Whoever sends such messages may send many. */
void
scheduler_note_malformed(Scheduler *scheduler, const char *reason)
{
	scheduler->malformed_unlogged++;
	if (scheduler->malformed_logged_at != 0 && scheduler->now - scheduler->malformed_logged_at < LOG_AGAIN_MS * 1000)
		return;
	ereport(LOG, (errmsg("acemq: scheduler: %llu malformed %s dropped from queue %s, the last because %s",
	                     (unsigned long long) scheduler->malformed_unlogged,
	                     scheduler->malformed_unlogged == 1 ? "message" : "messages", LADDER_DUE_QUEUE, reason)));
	scheduler->malformed_unlogged = 0;
	scheduler->malformed_logged_at = scheduler->now;
}
