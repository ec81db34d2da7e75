/*
 * slot.c
 *		The states and texts that a slot shows.
 */
#include "slot.h"

#include "base/text.h"

#include "utils/timestamp.h"

#define RELAY_ENTRY(name)     {#name, offsetof(AcemqSlot, relay.name)},
#define SCHEDULER_ENTRY(name) {#name, offsetof(AcemqSlot, scheduler.name)},

const SlotCounter slot_counters[] = {RELAY_COUNTERS(RELAY_ENTRY) SCHEDULER_COUNTERS(SCHEDULER_ENTRY){NULL}};

const char *const chore_facts[CHORES] = {
    [CHORE_PASS_ON] = "cannot_pass_on",
    [CHORE_DECLARE] = "cannot_declare",
    [CHORE_LOAD_DECLARATIONS] = "cannot_load_declarations",
    [CHORE_RECORD_DECLARATIONS] = "cannot_record_declarations",
    [CHORE_COUNT_QUEUES] = "cannot_count_queues",
    [CHORE_LIST_QUEUES] = "cannot_list_queues",
    [CHORE_STORE_COUNTS] = "cannot_store_counts",
    [CHORE_PURGE] = "cannot_purge",
    [CHORE_PURGE_KEYS] = "cannot_purge_keys",
    [CHORE_PURGE_SENT] = "cannot_purge_sent",
    [CHORE_READ_CONSUMERS] = "cannot_read_consumers",
    [CHORE_RESEND_STEPS] = "cannot_resend_steps",
    [CHORE_WATCH_VIEWS] = "cannot_watch_views",
};

pg_atomic_uint64 *
slot_counter(AcemqSlot *slot, const SlotCounter *counter)
{
	return (pg_atomic_uint64 *) ((char *) slot + counter->offset);
}

const char *
acemq_state_name(AcemqState state)
{
	static const char *const names[] = {
	    [ACEMQ_STATE_STARTING] = "starting", [ACEMQ_STATE_RELAYING] = "relaying",
	    [ACEMQ_STATE_IDLE] = "idle",         [ACEMQ_STATE_DISCONNECTED] = "disconnected",
	    [ACEMQ_STATE_BLOCKED] = "blocked",   [ACEMQ_STATE_PAUSED] = "paused",
	    [ACEMQ_STATE_FENCED] = "fenced",     [ACEMQ_STATE_NEEDS_RESTART] = "needs restart"};

	return names[state];
}

/* UTF-8 whatever the database, and whoever's words they are: one invalid byte would make the whole view unreadable. */
static void
set_text(AcemqSlot *slot, char *field, Size size, const char *text)
{
	LWLockAcquire(&slot->texts.text_lock, LW_EXCLUSIVE);
	text_clean(field, size, text, strlen(text));
	if (field == slot->texts.last_error)
		slot->texts.last_error_at = GetCurrentTimestamp();
	else if (field == slot->texts.connection_error)
		slot->texts.connection_error_at = GetCurrentTimestamp();
	LWLockRelease(&slot->texts.text_lock);
}

void
acemq_slot_set_error(AcemqSlot *slot, const char *text)
{
	set_text(slot, slot->texts.last_error, sizeof(slot->texts.last_error), text);
}

void
acemq_slot_set_connection_error(AcemqSlot *slot, const char *text)
{
	set_text(slot, slot->texts.connection_error, sizeof(slot->texts.connection_error), text);
}

void
acemq_slot_set_broker(AcemqSlot *slot, const char *text)
{
	set_text(slot, slot->texts.broker, sizeof(slot->texts.broker), text);
}

void
acemq_slot_set_held_by(AcemqSlot *slot, const char *text)
{
	set_text(slot, slot->texts.held_by, sizeof(slot->texts.held_by), text);
}

void
acemq_slot_set_scheduler_problem(AcemqSlot *slot, const char *text)
{
	set_text(slot, slot->texts.scheduler_problem, sizeof(slot->texts.scheduler_problem), text);
}

/* Cheap enough for every step: the only writer can read without the lock. */
void
acemq_slot_set_chore_error(AcemqSlot *slot, AcemqChore chore, const char *text)
{
	if (strcmp(slot->texts.chore_errors[chore], text) != 0)
		set_text(slot, slot->texts.chore_errors[chore], ACEMQ_ERROR_TEXT, text);
}

void
acemq_slot_set_scheduler_state(AcemqSlot *slot, AcemqSchedulerState state)
{
	if (pg_atomic_read_u32(&slot->scheduler.scheduler_state) == (uint32) state)
		return;
	pg_atomic_write_u64(&slot->scheduler.scheduler_since, GetCurrentTimestamp());
	pg_atomic_write_u32(&slot->scheduler.scheduler_state, state);
}

const char *
acemq_scheduler_state_name(AcemqSchedulerState state)
{
	static const char *const names[] = {[ACEMQ_SCHEDULER_OFF] = "off",
	                                    [ACEMQ_SCHEDULER_DISCONNECTED] = "disconnected",
	                                    [ACEMQ_SCHEDULER_NOT_CONSUMING] = "not consuming",
	                                    [ACEMQ_SCHEDULER_CONSUMING] = "consuming",
	                                    [ACEMQ_SCHEDULER_BLOCKED] = "blocked"};

	return names[state];
}
