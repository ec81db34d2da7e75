/*
 * stream.c
 *		Where a reader attaches to its stream, and whether it is the same stream.
 *
 * The broker silently replaces an offset that is out of range, and gaps between
 * offsets are normal.  So a reader asks for the last message that it handled,
 * not for the next one, and compares it with the fingerprint that it stored.
 */
#include "stream.h"

#include "jobs/stream_position.h"
#include "process/db.h"

#include <time.h>

#define OFFSET_ARGUMENT "x-stream-offset"
#define SEEK_ADVICE     "; call acemq.consumer_seek() to say where to go on"

void
stream_add_offset(const StreamPosition *position, WireTable *arguments)
{
	const char *start = position->start;

	if (position->handled >= 0)
		wire_table_add_int(arguments, OFFSET_ARGUMENT, WIRE_INT64, position->handled);
	else if (start[0] >= '0' && start[0] <= '9')
		wire_table_add_int(arguments, OFFSET_ARGUMENT, WIRE_INT64, strtoi64(start, NULL, 10));
	else if (start[0] == '@')
		wire_table_add(arguments, OFFSET_ARGUMENT, strlen(OFFSET_ARGUMENT), WIRE_TIMESTAMP)->value.big_unsigned =
		    strtou64(start + 1, NULL, 10);
	else
		wire_table_add_string(arguments, OFFSET_ARGUMENT, start);
}

/* For db_run(). */
static void
write_start(void *arg)
{
	const JobHeader *job = arg;

	if (job->stream_offset >= 0)
		stream_position_set_start(job, psprintf(INT64_FORMAT, job->stream_offset));
	else
		stream_position_set_start(job, psprintf("@" INT64_FORMAT, (int64) time(NULL)));
}

bool
stream_pin_start(const StreamPosition *position, const JobHeader *job)
{
	if (position->handled >= 0 || (job->stream_offset < 0 && strcmp(position->start, "next") != 0))
		return true;
	return db_run(write_start, unconstify(JobHeader *, job), "starting a stream reader") == DB_DONE;
}

const char *
stream_check_first(const StreamPosition *position, const JobHeader *job)
{
	if (job->stream_offset < 0)
		return "the consumer has a stream_offset, but its queue is not a stream";
	if (position->handled < 0 || job->stream_offset - 1 == position->handled)
		return NULL;
	if (job->stream_offset > position->handled)
		return psprintf("the stream has discarded unread messages: the reader is at offset " INT64_FORMAT
		                " and the stream begins at " INT64_FORMAT SEEK_ADVICE,
		                position->handled, job->stream_offset);
	return job->fingerprint == position->fingerprint ? NULL : stream_lacks_position(position);
}

const char *
stream_lacks_position(const StreamPosition *position)
{
	return psprintf("the stream does not have the message that was handled at offset " INT64_FORMAT
	                ", so it was probably deleted and declared again" SEEK_ADVICE,
	                position->handled);
}
