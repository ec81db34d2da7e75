/*
 * stream_cursor.c
 *		How far a stream reader's subscription has got, and which of its deliveries become jobs.
 *
 * Each job names the position that it follows, because offsets have gaps.  A gap is normal
 * where the stream has stored something else than a message, such as the offset of a client.
 * But the broker also jumps over the files that retention has removed.  So the reader
 * finishes what came before a gap, and subscribes again.  Retention removes the oldest file
 * first, so if the reader's position is still there, the gaps that it has seen were normal.
 *
 * A message that the option "events" omits becomes no job.  The next job moves the position
 * over it, so it ends no batch.  If there is no next job, one is made only for that.
 */
#include "stream_cursor.h"

#include "utils/memutils.h"

/* While a reader only passes over messages, it writes its position this often. */
#define PASS_EVERY_MS 10

/* Nothing tells where a stream ends.  A reader is there if the broker has sent nothing for so long. */
#define QUIET_MS 1000

typedef struct Gap
{
	int64 after;
	int64 before;
} Gap;

void
stream_cursor_subscribe(StreamCursor *cursor, StepClock *clock)
{
	cursor->delivered_at = clock->now;
	cursor->latest_sent_at = 0;
	cursor->passing.passed_over = 0;
	cursor->is_at_gap = false;
	cursor->next_gap = 0;
}

void
stream_cursor_attach(StreamCursor *cursor, int64 after)
{
	cursor->delivered = cursor->reached = after;
}

void
stream_cursor_forget(StreamCursor *cursor)
{
	if (cursor->gaps != NULL)
		pfree(cursor->gaps);
	*cursor = (StreamCursor){0};
}

/* ---- gaps ---- */

/* Has an earlier subscription seen it, so that the check of this one has shown it to be normal? */
static bool
is_known_gap(StreamCursor *cursor, Gap gap)
{
	while (cursor->next_gap < cursor->ngaps && cursor->gaps[cursor->next_gap].after < gap.after)
		cursor->next_gap++;
	return cursor->next_gap < cursor->ngaps && cursor->gaps[cursor->next_gap].after == gap.after &&
	       cursor->gaps[cursor->next_gap].before == gap.before;
}

/* The prefetch limits their number, because nothing behind the first is acknowledged. */
static void
remember_gap(StreamCursor *cursor, Gap gap)
{
	if (cursor->ngaps == cursor->gaps_room)
	{
		Size size;

		cursor->gaps_room = Max(2 * cursor->gaps_room, 16);
		size = cursor->gaps_room * sizeof(Gap);
		cursor->gaps = cursor->gaps == NULL ? MemoryContextAlloc(TopMemoryContext, size) : repalloc(cursor->gaps, size);
	}
	cursor->gaps[cursor->ngaps++] = gap;
}

static void
meet_gap(StreamCursor *cursor, Gap gap)
{
	if (!cursor->is_at_gap)
	{
		if (is_known_gap(cursor, gap))
			return;
		cursor->is_at_gap = true;
		cursor->ngaps = 0;
	}
	remember_gap(cursor, gap);
}

bool
stream_cursor_is_at_gap(const StreamCursor *cursor)
{
	return cursor->is_at_gap;
}

/* ---- deliveries ---- */

/* As acemq._passes_over().  The type of a message whose headers are unreadable is not known. */
static bool
is_wanted(const ConsumerSpec *definition, const Received *message)
{
	return definition->events.count == 0 || message->unreadable || event_is_among(&definition->events, message->type) ||
	       event_is_among(&definition->events, message->routing_key);
}

static void
add_to_passing(StreamCursor *cursor, const JobHeader *job)
{
	JobHeader *passing = &cursor->passing;

	if (passing->passed_over == 0)
	{
		*passing = *job;
		passing->kind = JOB_PASS_OVER;
		passing->batch_limit = 1;
		passing->stream_after = cursor->reached;
	}
	passing->stream_offset = job->stream_offset;
	passing->fingerprint = job->fingerprint;
	passing->passed_over++;
}

StreamTurn
stream_cursor_take(StreamCursor *cursor, const ConsumerSpec *definition, const Received *message, JobHeader *job,
                   StepClock *clock)
{
	if (job->stream_offset <= cursor->delivered)
		return STREAM_ACKNOWLEDGE;
	if (job->stream_offset > cursor->delivered + 1)
		meet_gap(cursor, (Gap){cursor->delivered, job->stream_offset});
	cursor->delivered = job->stream_offset;
	cursor->delivered_at = clock->now;
	if (cursor->is_at_gap)
		return STREAM_LEAVE;

	cursor->latest_sent_at = job->sent_at = Min(received_age_start(message), clock->now);
	if (!is_wanted(definition, message))
	{
		add_to_passing(cursor, job);
		return STREAM_ACKNOWLEDGE;
	}
	job->stream_after = cursor->reached;
	job->passed_over = cursor->passing.passed_over;
	cursor->reached = job->stream_offset;
	cursor->passing.passed_over = 0;
	return STREAM_HANDLE;
}

bool
stream_cursor_is_passing(const StreamCursor *cursor)
{
	return cursor->passing.passed_over > 0;
}

bool
stream_cursor_pass_over(StreamCursor *cursor, JobHeader *job, StepClock *clock)
{
	if (!stream_cursor_is_passing(cursor) || !step_elapsed(clock, cursor->passed_at, PASS_EVERY_MS))
		return false;
	*job = cursor->passing;
	cursor->reached = job->stream_offset;
	cursor->passing.passed_over = 0;
	cursor->passed_at = clock->now;
	return true;
}

/* ---- the lag ---- */

static void
measure_backlog(StreamCursor *cursor, const JobHeader *first, StreamProgress *progress, StepClock *clock)
{
	if (progress->moved_at == 0 || first->stream_after != cursor->measured_after)
		progress->moved_at = clock->now;
	cursor->measured_after = first->stream_after;
	progress->read_until = first->sent_at;
	progress->is_at_end = false;
}

static void
measure_silence(const StreamCursor *cursor, StreamProgress *progress, StepClock *clock)
{
	if (step_elapsed(clock, cursor->delivered_at, QUIET_MS))
		*progress = (StreamProgress){.is_at_end = true};
	else if (cursor->latest_sent_at != 0)
		*progress = (StreamProgress){.read_until = cursor->latest_sent_at};
}

void
stream_cursor_measure(StreamCursor *cursor, const JobHeader *first, StreamActivity activity, StreamProgress *progress,
                      StepClock *clock)
{
	if (first == NULL && activity == STREAM_LISTENING && stream_cursor_is_passing(cursor))
		first = &cursor->passing;
	if (first != NULL)
		measure_backlog(cursor, first, progress, clock);
	else if (activity == STREAM_LISTENING && !cursor->is_at_gap)
		measure_silence(cursor, progress, clock);
	else if (activity != STREAM_ATTACHING && progress->is_at_end)
		*progress = (StreamProgress){.read_until = clock->now};

	/* The time of a pause does not count toward being stuck. */
	if (activity == STREAM_PAUSED)
		progress->moved_at = 0;
}
