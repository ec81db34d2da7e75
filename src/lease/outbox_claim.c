/*
 * outbox_claim.c
 *		acemq.outbox_claim(): lease rows to a relay outside the server, and take
 *		its reports (docs/protocol.md, section 2.4).
 *
 * Claims are one at a time, since two that do not see each other's leases
 * could not keep the order of a lane; the second one gets nothing and comes
 * again.  A row is locked before anybody's hold on it is judged, as in
 * outbox_cancel().
 *
 * The pending rows are walked in the order in which they should go out: by id,
 * and a row with not_before as if it had been added when it became due (one
 * that was due already when it was added is like any other).  A row that backs
 * off or is leased to another relay holds its lane, and a row with an ordering
 * key that is leased or taken now holds it too, since one row of a key is on the
 * wire at a time.  Rows of held lanes are read past.
 *
 * Finishing needs the lease, and the lease is the name in leased_by: a relay
 * whose time ran out may still finish as long as nobody else took the row,
 * because what it reports is true.  The in-server relay takes a row by holding
 * it in memory, without a write, so that has to be looked at too.
 */
#include "postgres.h"

#include "base/backoff.h"
#include "base/compat.h"
#include "base/ids.h"
#include "base/server_text.h"
#include "base/utf8.h"
#include "base/uuid.h"
#include "config/guc.h"
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "outbox/identity.h"
#include "outbox/outbox_table.h"
#include "shared/fetched.h"
#include "shared/shmem.h"
#include "shared/wake.h"
#include "wire/envelope.h"
#include "wire/header_json.h"
#include "wire/ladder.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "catalog/pg_type.h"
#include "common/hashfn.h"
#include "funcapi.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"
#include "utils/hsearch.h"
#include "utils/lsyscache.h"
#include "utils/resowner.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"

/* Most rows of one claim, as in the family's libraries. */
#define EXTERNAL_RELAY_MAX_BATCH 10000

/* ---- reports ---- */

PG_FUNCTION_INFO_V1(acemq_outbox_mark_published);
PG_FUNCTION_INFO_V1(acemq_outbox_mark_failed);

static SavedPlan lock_leased = {"SELECT attempts::bigint FROM acemq.outbox WHERE id = $1 AND leased_by = $2"
                                " AND retired_at IS NULL AND published_at IS NULL FOR UPDATE",
                                2,
                                {INT8OID, TEXTOID}};

static SavedPlan delete_row = {"DELETE FROM acemq.outbox WHERE id = $1", 1, {INT8OID}};

static SavedPlan keep_published = {"UPDATE acemq.outbox SET published_at = clock_timestamp(), next_attempt_at = NULL,"
                                   " leased_until = NULL, leased_by = NULL WHERE id = $1",
                                   1,
                                   {INT8OID}};

static SavedPlan write_failure = {"UPDATE acemq.outbox SET attempts = $2, last_error = $3, next_attempt_at = $4,"
                                  " retired_at = CASE WHEN $4 IS NULL THEN clock_timestamp() END,"
                                  " leased_until = NULL, leased_by = NULL WHERE id = $1",
                                  4,
                                  {INT8OID, INT4OID, TEXTOID, TIMESTAMPTZOID}};

/* Random and not the process id, which another process will have tomorrow. */
static text *
external_relay_arg(FunctionCallInfo fcinfo, int n)
{
	static char session[UUID_TEXT_LEN + 1];

	if (!PG_ARGISNULL(n))
		return cstring_to_text(arg_words(fcinfo, n, "relay"));
	if (session[0] == '\0')
		uuid_v4(session);
	return cstring_to_text(session);
}

/* The row, locked, if it is still ours to finish. */
static bool
lock_own_row(int64 id, text *relay, int *attempts)
{
	Datum values[] = {Int64GetDatum(id), PointerGetDatum(relay)};
	FetchedIds fetched;

	saved_plan_run_fresh(&lock_leased, values, NULL, false);
	if (SPI_processed == 0)
		return false;
	*attempts = (int) spi_int64(0, 1);
	fetched = fetched_now(false);
	return !fetched_contains(&fetched, id);
}

static text *
shortened(const char *reason)
{
	int len = strlen(reason);
	int kept = pg_encoding_mbcliplen(server_text_encoding(), reason, len, ACEMQ_ERROR_TEXT - 1);

	/* Bytes that are no UTF-8 after all may end in a character that claims to be longer than what is left. */
	return cstring_to_text_with_len(reason, Min(kept, len));
}

/*
 * Count a failed attempt of a row that this transaction has locked, and end
 * its lease: tried again after the back-off, or retired after
 * acemq.max_attempts.  SPI is connected, and we are the owner.
 */
static void
external_relay_fail(int64 id, int attempts_so_far, const char *reason)
{
	int attempts = attempts_so_far + 1;
	bool retire = attempts >= acemq_max_attempts;
	int64 delay = backoff_delay_ms(attempts, acemq_retry_delay, acemq_retry_delay_max);
	Datum values[] = {Int64GetDatum(id), Int32GetDatum(attempts), PointerGetDatum(shortened(reason)),
	                  TimestampTzGetDatum(TimestampTzPlusMilliseconds(GetCurrentTimestamp(), delay))};

	saved_plan_change_row(&write_failure, values, retire ? "   n" : NULL);
	wake_note_freed(id);
	if (retire)
		wake_note_change(-1, 1);
}

Datum
acemq_outbox_mark_published(PG_FUNCTION_ARGS)
{
	text *relay = external_relay_arg(fcinfo, 1);
	int attempts;
	AsOwner save;
	bool ours;
	Datum values[1];

	arg_not_null(fcinfo, 0, "id");
	values[0] = Int64GetDatum(PG_GETARG_INT64(0));

	as_owner_begin(&save, RowExclusiveLock);
	saved_plan_in_index_order();
	SPI_connect();
	ours = lock_own_row(PG_GETARG_INT64(0), relay, &attempts);
	if (ours)
	{
		saved_plan_change_row(acemq_outbox_retention > 0 ? &keep_published : &delete_row, values, NULL);
		wake_note_freed(PG_GETARG_INT64(0));
		wake_note_change(-1, 0);
	}
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_BOOL(ours);
}

Datum
acemq_outbox_mark_failed(PG_FUNCTION_ARGS)
{
	char *reason = arg_words(fcinfo, 1, "reason");
	text *relay = external_relay_arg(fcinfo, 2);
	int attempts;
	AsOwner save;
	bool ours;

	arg_not_null(fcinfo, 0, "id");

	as_owner_begin(&save, RowExclusiveLock);
	saved_plan_in_index_order();
	SPI_connect();
	ours = lock_own_row(PG_GETARG_INT64(0), relay, &attempts);
	if (ours)
		external_relay_fail(PG_GETARG_INT64(0), attempts, reason);
	SPI_finish();
	as_owner_end(&save);
	PG_RETURN_BOOL(ours);
}

/* ---- candidates ---- */

/* A lane is told from others by 128 bits of hash: its text may be long, and there may be many that are held. */
typedef struct ClaimLane
{
	uint64 hash[2];
} ClaimLane;

typedef struct ClaimCandidate
{
	int64 id;
	ClaimLane lane;
} ClaimCandidate;

/* Lanes of which nothing may go out behind the row that holds them. */
typedef HTAB HeldLanes;

#define FETCH_ROWS 500

/* A lane's name is marked with its kind, so that a queue is not taken for an exchange of that name. */
#define STREAM(time)                                                                                                   \
	"SELECT id, " time ", "                                                                                            \
	"CASE WHEN ordering_key IS NOT NULL THEN 'k' || ordering_key"                                                      \
	" WHEN ladder_due_at IS NOT NULL THEN 'e" LADDER_EXCHANGE "'"                                                      \
	" WHEN exchange <> '' THEN 'e' || exchange ELSE 'q' || routing_key END, "                                          \
	"ordering_key IS NOT NULL, "                                                                                       \
	"COALESCE(leased_until > $1, false), "                                                                             \
	"attempts > 0 AND COALESCE(next_attempt_at > $1, false) OR COALESCE(leased_until > $1 AND leased_by IS DISTINCT "  \
	"FROM $2, false) "                                                                                                 \
	"FROM acemq.outbox WHERE retired_at IS NULL AND published_at IS NULL AND "

/* The conditions are those of the index that docs/protocol.md, section 2.4, recommends. */
#define BY_ID       "(not_before IS NULL OR not_before <= created_at) ORDER BY id"
#define BY_DUE_TIME "not_before > created_at AND not_before <= $1 ORDER BY not_before, id"

/*
 * Indexed by outbox_table_has_properties().  The result of a claim cannot hold
 * encoded properties, so such rows wait for the relay in the server.
 */
static SavedPlan rows_by_id[] = {{STREAM("created_at") BY_ID, 2, {TIMESTAMPTZOID, TEXTOID}},
                                 {STREAM("created_at") "properties IS NULL AND " BY_ID, 2, {TIMESTAMPTZOID, TEXTOID}}};

static SavedPlan rows_by_due_time[] = {
    {STREAM("not_before") BY_DUE_TIME, 2, {TIMESTAMPTZOID, TEXTOID}},
    {STREAM("not_before") "properties IS NULL AND " BY_DUE_TIME, 2, {TIMESTAMPTZOID, TEXTOID}}};

typedef struct WalkRow
{
	int64 id;
	TimestampTz time;
	ClaimLane lane;
	bool strict; /* has an ordering key */
	bool leased; /* by anybody */
	bool holds;  /* backs off, or is leased to another relay */
} WalkRow;

typedef struct Stream
{
	Portal portal;
	WalkRow rows[FETCH_ROWS];
	int count;
	int next;
	bool at_end;
} Stream;

/* ---- held lanes ---- */

static HeldLanes *
held_lanes_create(void)
{
	HASHCTL info = {.keysize = sizeof(ClaimLane), .entrysize = sizeof(ClaimLane), .hcxt = CurrentMemoryContext};

	return hash_create("acemq held lanes", 256, &info, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

static void
held_lanes_add(HeldLanes *lanes, const ClaimLane *lane)
{
	(void) hash_search(lanes, lane, HASH_ENTER, NULL);
}

static bool
held_lanes_contain(HeldLanes *lanes, const ClaimLane *lane)
{
	return hash_search(lanes, lane, HASH_FIND, NULL) != NULL;
}

/* ---- the two streams ---- */

static ClaimLane
lane_of_name(Datum name, bool isnull)
{
	text *bytes = isnull ? cstring_to_text("") : DatumGetTextPP(name);
	const unsigned char *data = (const unsigned char *) VARDATA_ANY(bytes);
	int len = VARSIZE_ANY_EXHDR(bytes);
	ClaimLane lane;

	lane.hash[0] = hash_bytes_extended(data, len, 0);
	lane.hash[1] = hash_bytes_extended(data, len, lane.hash[0] | 1);
	return lane;
}

/* With a snapshot of its own, whatever the isolation level; the portal keeps it. */
static void
stream_open(Stream *stream, SavedPlan *statement, TimestampTz now, text *relay)
{
	Datum values[] = {TimestampTzGetDatum(now), PointerGetDatum(relay)};

	PushActiveSnapshot(GetLatestSnapshot());
	stream->portal = SPI_cursor_open(NULL, saved_plan(statement), values, NULL, true);
	PopActiveSnapshot();
	stream->count = stream->next = 0;
	stream->at_end = false;
}

static void
stream_fill(Stream *stream)
{
	CHECK_FOR_INTERRUPTS();
	SPI_cursor_fetch(stream->portal, true, FETCH_ROWS);
	stream->count = (int) SPI_processed;
	stream->next = 0;
	stream->at_end = (stream->count == 0);
	for (int i = 0; i < stream->count; i++)
	{
		WalkRow *row = &stream->rows[i];
		Datum name;
		bool isnull;

		row->id = spi_int64(i, 1);
		row->time = DatumGetTimestampTz(spi_value(i, 2, &isnull));
		name = spi_value(i, 3, &isnull);
		row->lane = lane_of_name(name, isnull);
		row->strict = spi_bool(i, 4);
		row->leased = spi_bool(i, 5);
		row->holds = spi_bool(i, 6);
	}
	SPI_freetuptable(SPI_tuptable);
}

/* The row at the head of the stream, NULL at its end. */
static const WalkRow *
stream_head(Stream *stream)
{
	if (stream->next == stream->count && !stream->at_end)
		stream_fill(stream);
	return stream->at_end ? NULL : &stream->rows[stream->next];
}

/* Takes from either stream; each keeps its own order whatever the clock did. */
static const WalkRow *
next_row(Stream *by_id, Stream *by_due_time)
{
	const WalkRow *plain = stream_head(by_id);
	const WalkRow *due = stream_head(by_due_time);

	if (due != NULL && (plain == NULL || due->time < plain->time))
	{
		by_due_time->next++;
		return due;
	}
	if (plain != NULL)
		by_id->next++;
	return plain;
}

/*
 * At most `limit` rows for that relay in the order in which they should go out; returns how
 * many.  Reads with a fresh snapshot and locks nothing.  SPI is connected, and we are the
 * owner.
 */
static int
claim_candidates_find(TimestampTz now, text *relay, int limit, ClaimCandidate *candidates)
{
	Stream *by_id = palloc(sizeof(Stream));
	Stream *by_due_time = palloc(sizeof(Stream));
	HeldLanes *held = held_lanes_create();
	bool has_properties = outbox_table_has_properties();
	const WalkRow *row;
	int count = 0;

	saved_plan_in_index_order();
	stream_open(by_id, &rows_by_id[has_properties], now, relay);
	stream_open(by_due_time, &rows_by_due_time[has_properties], now, relay);
	while (count < limit && (row = next_row(by_id, by_due_time)) != NULL)
	{
		bool free = !row->leased && !row->holds && !held_lanes_contain(held, &row->lane);

		if (free)
			candidates[count++] = (ClaimCandidate){row->id, row->lane};
		if (row->holds || row->strict)
			held_lanes_add(held, &row->lane);
	}
	SPI_cursor_close(by_id->portal);
	SPI_cursor_close(by_due_time->portal);
	return count;
}

/* ---- the claim ---- */

PG_FUNCTION_INFO_V1(acemq_outbox_claim);

/* The same test as in the walk: the row may have changed before we had its lock. */
static SavedPlan lock_rows = {
    "SELECT id FROM acemq.outbox WHERE id = ANY ($1) AND retired_at IS NULL AND published_at IS NULL"
    " AND COALESCE(not_before <= GREATEST($2, created_at), true) AND (attempts = 0 OR COALESCE(next_attempt_at <= $2, "
    "true))"
    " AND COALESCE(leased_until <= $2, true) ORDER BY id FOR UPDATE SKIP LOCKED",
    2,
    {INT8ARRAYOID, TIMESTAMPTZOID}};

/*
 * What is due goes to its target.  From then on it is a
 * row like others: if it fails there, that is no matter of the ladder's.
 */
static SavedPlan lease_row = {
    "UPDATE acemq.outbox SET leased_until = $2, leased_by = $3,"
    " ladder_due_at = CASE WHEN ladder_due_at > $4 THEN ladder_due_at END WHERE id = $1"
    " RETURNING message_id, exchange, routing_key, content_type, type, version::bigint, correlation_id, causation_id,"
    " origin, reply_to, created_at, headers, body, priority::integer, expiration, attempts, persistent,"
    " ladder_due_at",
    4,
    {INT8OID, TIMESTAMPTZOID, TEXTOID, TIMESTAMPTZOID}};

enum
{
	COL_MESSAGE_ID = 1,
	COL_EXCHANGE,
	COL_ROUTING_KEY,
	COL_CONTENT_TYPE,
	COL_TYPE,
	COL_VERSION,
	COL_CORRELATION_ID,
	COL_CAUSATION_ID,
	COL_ORIGIN,
	COL_REPLY_TO,
	COL_CREATED_AT,
	COL_HEADERS,
	COL_BODY,
	COL_PRIORITY,
	COL_EXPIRATION,
	COL_ATTEMPTS,
	COL_PERSISTENT,
	COL_LADDER_DUE_AT
};

#define RESULT_COLUMNS      12
#define RESULT_EXCHANGE     2
#define RESULT_ROUTING_KEY  3
#define RESULT_CONTENT_TYPE 4
#define RESULT_HEADERS      5

/* Where the other columns of the result come from; 0: not a column of the row. */
static const int result_source[RESULT_COLUMNS] = {
    0,        COL_MESSAGE_ID, COL_EXCHANGE,   COL_ROUTING_KEY, COL_CONTENT_TYPE, 0,
    COL_BODY, COL_PRIORITY,   COL_EXPIRATION, COL_REPLY_TO,    COL_ATTEMPTS,     COL_PERSISTENT};

typedef struct Claim
{
	TimestampTz now;
	TimestampTz leased_until;
	text *relay;
	ClaimCandidate *candidates;
	int count;
	HeldLanes *held; /* by rows that we could not have, or that failed under our hands */
	ReturnSetInfo *result;
} Claim;

/* ---- may we? ---- */

static bool
server_relays(const Identity *identity)
{
	AcemqSlot *slot = acemq_my_slot();

	uint32 settings;

	if (slot == NULL || slot->worker_pid == 0 || identity->paused ||
	    pg_atomic_read_u32(&slot->state) == ACEMQ_STATE_PAUSED)
		return false;
	/* The worker's setting counts, not ours: it keeps that of the database until it is started again. */
	settings = pg_atomic_read_u32(&slot->worker_settings);
	return settings & ACEMQ_WORKER_READ_SETTINGS ? (settings & ACEMQ_WORKER_RELAY_ON) != 0 : acemq_relay;
}

static void
check_allowed(void)
{
	Identity identity = identity_read();

	if (identity.fenced)
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("this database is a copy of another one, so relaying from it is fenced"),
		                errhint("Call acemq.relay_resume() if this copy may send messages.")));
	if (server_relays(&identity))
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("the relay in the server serves this database"),
		                errhint("Call acemq.relay_pause(), or turn acemq.relay off for this database and call "
		                        "acemq.worker_restart(), before another relay claims messages.")));
}

/*
 * A lock that nobody else takes: (pg_class, outbox, 1) names no object of the
 * system's, and dropping the table locks it in another way.
 */
static bool
alone(void)
{
	Oid outbox = get_relname_relid("outbox", get_namespace_oid(ACEMQ_SCHEMA, false));

	return ConditionalLockDatabaseObject(RelationRelationId, outbox, 1, AccessExclusiveLock);
}

/* ---- locking ---- */

/* The ids of those whose lock we have, in their order; returns how many. */
static int
lock_ids(const Claim *claim, int64 *ids)
{
	Datum values[] = {0, TimestampTzGetDatum(claim->now)};
	int nlocked;

	for (int i = 0; i < claim->count; i++)
		ids[i] = claim->candidates[i].id;
	values[0] = ids_array(ids, claim->count);
	saved_plan_run_fresh(&lock_rows, values, NULL, false);
	nlocked = (int) SPI_processed;
	for (int i = 0; i < nlocked; i++)
	{
		ids[i] = spi_int64(i, 1);
		given_back_on_abort(ids[i]);
	}
	SPI_freetuptable(SPI_tuptable);
	return nlocked;
}

/*
 * Keep the candidates whose lock we have and that the relay in the server does
 * not hold in memory.  One that is lost holds its lane: what stands behind it has to wait.
 */
static void
lock_candidates(Claim *claim)
{
	int64 *locked = palloc(sizeof(int64) * Max(claim->count, 1));
	int nlocked = lock_ids(claim, locked);
	FetchedIds fetched = fetched_now(false);
	int kept = 0;

	for (int i = 0; i < claim->count; i++)
	{
		ClaimCandidate candidate = claim->candidates[i];

		if (held_lanes_contain(claim->held, &candidate.lane))
			continue;
		if (ids_find(locked, nlocked, candidate.id) == NULL || fetched_contains(&fetched, candidate.id))
			held_lanes_add(claim->held, &candidate.lane);
		else
			claim->candidates[kept++] = candidate;
	}
	claim->count = kept;
}

/* ---- handing out ---- */

static const char *
utf8_column(int column, const char *name)
{
	char *value = spi_text(0, column);

	return value ? utf8_cstring(value, name) : NULL;
}

/* Of a row for the ladder: the rung that it takes now; NULL: it goes to its target. */
static const LadderRung *
rung_of_row(TimestampTz now)
{
	AcemqSlot *slot = acemq_my_slot();
	const LadderRung *rung;
	bool isnull;
	Datum due_at = spi_value(0, COL_LADDER_DUE_AT, &isnull);

	rung = isnull ? NULL : ladder_rung_for(Max(ladder_left_ms(DatumGetTimestampTz(due_at), now), 1000));
	return rung && slot ? ladder_usable_rung(rung, pg_atomic_read_u32(&slot->scheduler.rungs_differ)) : rung;
}

static void
add_ladder_headers(WireTable *table)
{
	bool isnull;
	LadderTarget target = {.exchange = utf8_column(COL_EXCHANGE, "exchange"),
	                       .routing_key = utf8_column(COL_ROUTING_KEY, "routing_key"),
	                       .content_type = utf8_column(COL_CONTENT_TYPE, "content_type"),
	                       .due_at = DatumGetTimestampTz(spi_value(0, COL_LADDER_DUE_AT, &isnull))};

	ladder_headers_add(table, &target);
}

/* Columns that the table declares NOT NULL; its owner may have ended that. */
static void
require_values(void)
{
	static const int required[] = {COL_MESSAGE_ID, COL_EXCHANGE, COL_ROUTING_KEY, COL_CONTENT_TYPE, COL_BODY};
	bool isnull;

	for (int i = 0; i < lengthof(required); i++)
	{
		(void) spi_value(0, required[i], &isnull);
		if (isnull)
			ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			                errmsg("column \"%s\" is null", SPI_fname(SPI_tuptable->tupdesc, required[i]))));
	}
}

/* All headers that go on the wire, in the form the caller can read. */
static Jsonb *
wire_headers(const LadderRung *rung)
{
	Envelope envelope = {0};
	WireTable table = {0};
	bool isnull;
	Datum headers = spi_value(0, COL_HEADERS, &isnull);

	require_values();
	envelope.headers = isnull ? NULL : DatumGetJsonbP(headers);
	envelope.message_id = utf8_column(COL_MESSAGE_ID, "message_id");
	envelope.routing_key = utf8_column(COL_ROUTING_KEY, "routing_key");
	envelope.type = utf8_column(COL_TYPE, "type");
	envelope.version = (int32) spi_int64(0, COL_VERSION);
	envelope.correlation_id = utf8_column(COL_CORRELATION_ID, "correlation_id");
	envelope.causation_id = utf8_column(COL_CAUSATION_ID, "causation_id");
	envelope.origin = utf8_column(COL_ORIGIN, "origin");
	envelope.reply_to = utf8_column(COL_REPLY_TO, "reply_to");
	envelope.first_seen = DatumGetTimestampTz(spi_value(0, COL_CREATED_AT, &isnull));
	envelope_headers(&envelope, &table);
	if (rung != NULL)
		add_ladder_headers(&table);
	return header_table_to_json(&table);
}

static void
emit_row(Claim *claim, int64 id, const LadderRung *rung, Jsonb *headers)
{
	Datum values[RESULT_COLUMNS];
	bool nulls[RESULT_COLUMNS] = {false};

	for (int i = 0; i < RESULT_COLUMNS; i++)
		if (result_source[i] != 0)
			values[i] = spi_value(0, result_source[i], &nulls[i]);
	values[0] = Int64GetDatum(id);
	values[RESULT_HEADERS] = JsonbPGetDatum(headers);
	if (rung != NULL)
	{
		values[RESULT_EXCHANGE] = CStringGetTextDatum(LADDER_EXCHANGE);
		values[RESULT_ROUTING_KEY] = CStringGetTextDatum(rung->queue);
		values[RESULT_CONTENT_TYPE] = CStringGetTextDatum(LADDER_CONTENT_TYPE);
	}
	tuplestore_putvalues(claim->result->setResult, claim->result->setDesc, values, nulls);
}

/* NULL, and the reason, if they cannot be written. */
static Jsonb *
try_wire_headers(const LadderRung *rung, char **problem)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	Jsonb *volatile headers = NULL;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	PG_TRY();
	{
		headers = wire_headers(rung);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		ErrorData *error;

		MemoryContextSwitchTo(context);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
		if (error->sqlerrcode == ERRCODE_QUERY_CANCELED || error->sqlerrcode == ERRCODE_OUT_OF_MEMORY)
			ReThrowError(error);
		*problem = error->message;
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	return headers;
}

/*
 * A row whose headers cannot be written was put in past outbox_add(): that is
 * its own failed attempt, not the end of the claim.
 */
static void
lease_and_emit(Claim *claim, const ClaimCandidate *candidate)
{
	Datum values[] = {Int64GetDatum(candidate->id), TimestampTzGetDatum(claim->leased_until),
	                  PointerGetDatum(claim->relay), TimestampTzGetDatum(claim->now)};
	SPITupleTable *row;
	const LadderRung *rung;
	char *problem = NULL;
	Jsonb *headers;
	bool isnull;

	saved_plan_run_fresh(&lease_row, values, NULL, false);
	if (SPI_processed == 0)
		return;
	row = SPI_tuptable;
	rung = rung_of_row(claim->now);
	headers = try_wire_headers(rung, &problem);
	if (headers != NULL)
		emit_row(claim, candidate->id, rung, headers);
	else
	{
		external_relay_fail(candidate->id, DatumGetInt32(spi_value(0, COL_ATTEMPTS, &isnull)), problem);
		held_lanes_add(claim->held, &candidate->lane);
	}
	SPI_freetuptable(row);
}

static void
run_claim(Claim *claim, int batch)
{
	check_allowed();
	if (!alone())
		return;
	outbox_table_lock_columns(RowExclusiveLock);
	claim->candidates = palloc(sizeof(ClaimCandidate) * batch);
	claim->held = held_lanes_create();
	claim->count = claim_candidates_find(claim->now, claim->relay, batch, claim->candidates);
	lock_candidates(claim);
	for (int i = 0; i < claim->count; i++)
		if (!held_lanes_contain(claim->held, &claim->candidates[i].lane))
			lease_and_emit(claim, &claim->candidates[i]);
	/* What it hands out may have been committed, but not flushed: our commit flushes past it. */
	if (claim->count > 0)
		ForceSyncCommit();
}

Datum
acemq_outbox_claim(PG_FUNCTION_ARGS)
{
	Claim claim = {0};
	int64 lease_ms = arg_interval_ms(fcinfo, 1, "lease", 1);
	int batch;
	AsOwner save;

	/* A standby is read-only, too, and has not even the lock to give. */
	PreventCommandIfReadOnly("acemq.outbox_claim()");
	arg_not_null(fcinfo, 0, "batch");
	batch = PG_GETARG_INT32(0);
	if (batch < 1 || batch > EXTERNAL_RELAY_MAX_BATCH)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"batch\" is out of range"),
		                errhint("Pass a number between 1 and %d.", EXTERNAL_RELAY_MAX_BATCH)));
	claim.relay = external_relay_arg(fcinfo, 2);
	claim.now = GetCurrentTimestamp();
	claim.leased_until = TimestampTzPlusMilliseconds(claim.now, lease_ms);

	InitMaterializedSRF(fcinfo, 0);
	claim.result = (ReturnSetInfo *) fcinfo->resultinfo;
	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	run_claim(&claim, batch);
	SPI_finish();
	as_owner_end(&save);
	return (Datum) 0;
}
