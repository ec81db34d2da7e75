/*
 * stream_store.c
 *		acemq-relay's access to the positions of stream readers.
 *
 * sql/common/host/relay_streams.sql has the functions, and the rule that they keep.
 */
#include "stream_store.h"

#include "catalog/pg_type_d.h"
#include "utils/hsearch.h"

#include "consumers.h"
#include "host/consumer_store.h"

/* The columns of acemq._consume_position(). */
enum
{
	COL_IS_LOCKED,
	COL_EPOCH,
	COL_HANDLED,
	COL_FINGERPRINT,
	COL_START
};

typedef struct Place
{
	pg_uuid_t consumer; /* hash key: must be first */
	char ctid[sizeof("(4294967295,65535)")];
} Place;

/* ---- subscribing ---- */

static void
end_silent_holder(WireBytes consumer)
{
	Statement statement = {"SELECT acemq._consume_free_position($1)", 1, {consumer}};
	const char *error;

	/* The next subscription tries again. */
	if (database_try(&statement, 1, NULL, &error) == STORE_FAILED)
		log_line("could not end a session that holds the position of a stream reader: %s", error);
}

/* The definitions leave out what each message changes.  If they lack a seek, they must first end the subscription. */
bool
consumer_store_position(const ConsumerSpec *definition, StreamPosition *position, const char **error)
{
	WireBytes consumer = {(const char *) &definition->id, UUID_LEN};
	Statement statement = {"SELECT *" NO_FLUSH " FROM acemq._consume_position($1)", 1, {consumer}};
	PGresult *row = NULL;
	bool is_current = false;

	if (database_try(&statement, 1, &row, error) != STORE_DONE)
		return false;
	*error = NULL;
	if (PQntuples(row) == 0 || result_int(row, 0, COL_EPOCH, 0) != definition->position.epoch)
		consumers_poll_soon();
	else if (result_int(row, 0, COL_IS_LOCKED, false))
	{
		*error = "another transaction has locked its position";
		end_silent_holder(consumer);
	}
	else
	{
		*position = (StreamPosition){.epoch = definition->position.epoch,
		                             .handled = result_int(row, 0, COL_HANDLED, -1),
		                             .fingerprint = (uint64) result_int(row, 0, COL_FINGERPRINT, 0)};
		strlcpy(position->start, PQgetvalue(row, 0, COL_START), sizeof(position->start));
		is_current = true;
	}
	PQclear(row);
	return is_current;
}

bool
consumer_store_pin(const JobHeader *job, const char *start)
{
	Statement statement = {"SELECT acemq._consume_pin($1, $2, $3, $4), acemq._consume_flush()",
	                       4,
	                       {{(const char *) &job->consumer, UUID_LEN},
	                        parameter_int(job->stream_epoch),
	                        wire_bytes(start),
	                        parameter_int((int64) job->fingerprint)}};
	PGresult *row = NULL;
	const char *error;
	bool is_pinned = database_try(&statement, 1, &row, &error) == STORE_DONE && result_int(row, 0, 0, false);

	PQclear(row);
	return is_pinned;
}

/* ---- arguments ---- */

WireBytes
stream_step(const JobHeader *first, const JobHeader *last)
{
	StringInfo step = parameter_array(INT8OID);

	parameter_array_add(step, parameter_int(first->stream_epoch));
	parameter_array_add(step, parameter_int(first->stream_after));
	parameter_array_add(step, parameter_int(last->stream_offset));
	parameter_array_add(step, parameter_int((int64) last->fingerprint));
	return parameter_of(step);
}

/* A new entry begins as zeros. */
static Place *
place_of(const JobHeader *job)
{
	static HTAB *places;
	HASHCTL control = {.keysize = sizeof(pg_uuid_t), .entrysize = sizeof(Place), .hcxt = TopMemoryContext};

	if (places == NULL)
		places = hash_create("places of positions", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	return hash_search(places, &job->consumer, HASH_ENTER, NULL);
}

WireBytes
stream_place(const JobHeader *job)
{
	return wire_bytes(pstrdup(place_of(job)->ctid));
}

void
stream_note_place(const JobHeader *job, const char *place)
{
	Place *entry = place_of(job);

	strlcpy(entry->ctid, place, sizeof(entry->ctid));
}
