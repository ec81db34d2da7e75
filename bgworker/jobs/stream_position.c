/*
 * stream_position.c
 *		Writes to acemq.consumer_position.
 */
#include "stream_position.h"

#include "db/saved_plan.h"

#include "catalog/pg_type.h"
#include "utils/builtins.h"

#define UPDATE_POSITION(assignments)                                                                                   \
	"UPDATE acemq.consumer_position SET " assignments " WHERE consumer = $1 AND epoch = $2"

const StoreTable store_consumer_position = {
    "consumer_position",
    6,
    {{UUIDOID, true}, {INT8OID, true}, {INT8OID, false}, {INT8OID, false}, {TEXTOID, true}, {TEXTOID, false}}};

/* Run an UPDATE_POSITION with up to two more arguments, as the table's owner.  True if it found the row. */
static bool
update_position(SavedPlan *statement, const JobHeader *job, Datum third, Datum fourth)
{
	Datum values[] = {UUIDPGetDatum(&job->consumer), Int64GetDatum(job->stream_epoch), third, fourth};
	AsOwner save;
	bool found;

	store_table_as_owner(&store_consumer_position, RowExclusiveLock, &save);
	SPI_connect();
	found = saved_plan_run(statement, values, NULL) > 0;
	SPI_finish();
	as_owner_end(&save);
	return found;
}

bool
stream_position_advance(const JobHeader *job)
{
	static SavedPlan advance = {UPDATE_POSITION("handled = $3, fingerprint = $4") " AND COALESCE(handled, -1) < $3",
	                            4,
	                            {UUIDOID, INT8OID, INT8OID, INT8OID}};

	return update_position(&advance, job, Int64GetDatum(job->stream_offset), UInt64GetDatum(job->fingerprint));
}

void
stream_position_halt(const JobHeader *job, const char *error)
{
	static SavedPlan halt = {UPDATE_POSITION("error = $3"), 3, {UUIDOID, INT8OID, TEXTOID}};
	char *text = psprintf("failed at offset " INT64_FORMAT ": %s", job->stream_offset, error);

	(void) update_position(&halt, job, CStringGetTextDatum(text), (Datum) 0);
}

void
stream_position_set_start(const JobHeader *job, const char *start)
{
	static SavedPlan set_start = {UPDATE_POSITION("start = $3"), 3, {UUIDOID, INT8OID, TEXTOID}};

	(void) update_position(&set_start, job, CStringGetTextDatum(start), (Datum) 0);
}
