/*
 * outbox_insert.c
 *		Put a checked message into the outbox.
 *
 * Two ways.  A row with a generated message id goes straight into the heap and
 * the indexes, which is what the executor would do with it at a fraction of
 * the cost.  Everything else is an ordinary INSERT, run as the owner: it finds
 * duplicates of a caller's message id, and whatever the owner has put on the
 * table (triggers, checks, columns, rules) happens.
 *
 * A body of acemq.claim_check_threshold bytes or more is exchanged here, where
 * every publishing function comes by.
 */
#include "outbox_insert.h"

#include "base/uuid.h"
#include "base/warning.h"
#include "claim_check/claim_check_shared.h"
#include "claim_check/claim_check_store.h"
#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "lastval.h"
#include "outbox_args.h"
#include "outbox_schema.h"
#include "outbox_table.h"
#include "shmem/shmem.h"
#include "shmem/wake.h"
#include "wire/claim_check_frame.h"

#include "access/genam.h"
#include "access/heapam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "commands/sequence.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/timestamp.h"

/* ---- an id that is in the outbox already ---- */

/* The casts keep us safe from an owner who has changed a column's type. */
static SavedPlan find_first = {
    "SELECT retired_at IS NOT NULL, exchange = $2 AND routing_key = $3, COALESCE(body::bytea, ''),"
    " created_at::timestamptz, COALESCE(ladder_due_at, not_before, created_at)::timestamptz"
    " FROM acemq.outbox WHERE message_id = $1 AND caller_id",
    3,
    {TEXTOID, TEXTOID, TEXTOID}};

static bool
same_bytes(const bytea *a, const bytea *b)
{
	return datum_image_eq(PointerGetDatum(a), PointerGetDatum(b), false, -1);
}

/* The payload behind a claim check, whose key is new each time; else the body itself. */
static const bytea *
redeemed(const bytea *body)
{
	const bytea *payload = NULL;

	if (claim_check_frame_of(body) == CLAIM_CHECK_CHECKED)
	{
		int len;
		const char *key = claim_check_frame_key(body, &len);

		if (claim_check_is_key(key, len))
			payload = claim_check_store_get(cstring_to_text_with_len(key, len));
		if (payload == NULL)
			payload = claim_check_file_get(pnstrdup(key, len));
	}
	return payload != NULL ? payload : body;
}

/* A repeated schedule_in() computes a slightly later time, so a second is tolerated while the first is not due. */
static bool
same_due_time(const OutboxMessage *message, TimestampTz first_added, TimestampTz first_due)
{
	TimestampTz now = message->created_at;
	TimestampTz due = message->delayed ? message->not_before : now;

	if (message->on_ladder)
		due = message->ladder_due_at;
	if (due <= now)
		return first_due <= first_added || first_due == due;
	return first_due > now && first_due > due - USECS_PER_SEC && first_due < due + USECS_PER_SEC;
}

/* Of the row just found.  It quotes nothing: the caller may have no right to read the outbox. */
static const char *
difference(const OutboxMessage *message)
{
	bool isnull;

	if (!spi_bool(0, 2))
		ereport(ERROR, (errcode(ERRCODE_UNIQUE_VIOLATION),
		                errmsg("argument \"message_id\" is in use for another destination: \"%s\"",
		                       text_to_cstring(message->message_id)),
		                errhint("Derive an id for each destination, or bind both queues to one routing key.")));
	if (spi_bool(0, 1))
		return "is retired and will not be sent";
	if (!same_due_time(message, spi_int64(0, 4), spi_int64(0, 5)))
		return "has another due time";
	if (!same_bytes(redeemed(DatumGetByteaPP(spi_value(0, 3, &isnull))), redeemed(message->body)))
		return "has another body";
	return NULL;
}

/* Refuse or warn unless the message repeats the first one, and that one will be or has been sent. */
static void
outbox_repeat_check(const OutboxMessage *message)
{
	Datum values[] = {PointerGetDatum(message->message_id), PointerGetDatum(message->exchange),
	                  PointerGetDatum(message->routing_key)};
	const char *problem;
	AsOwner save;

	as_owner_begin(&save, RowExclusiveLock);
	saved_plan_in_index_order();
	SPI_connect();
	saved_plan_run_fresh(&find_first, values, NULL, false);
	problem = SPI_processed > 0 ? difference(message) : NULL;
	SPI_finish();
	as_owner_end(&save);

	if (problem != NULL)
		warn_caller(
		    ERRCODE_WARNING,
		    psprintf("message \"%s\" was not added because its id is in use", text_to_cstring(message->message_id)),
		    psprintf("The message with this id in the outbox %s.", problem),
		    "Give each message its own message_id, also after acemq.outbox_cancel().");
}

/* ---- inserting ---- */

/* The statement gives every column that a message has: created_at to ladder_due_at. */
#define FIRST_COLUMN OUTBOX_CREATED_AT
#define LAST_COLUMN  OUTBOX_LADDER_DUE_AT

typedef struct RowValues
{
	Datum values[OUTBOX_COLUMNS];
	bool isnull[OUTBOX_COLUMNS];
} RowValues;

static void
set_value(RowValues *row, OutboxColumn column, Datum value)
{
	row->values[column] = value;
	row->isnull[column] = false;
}

static void
set_pointer(RowValues *row, OutboxColumn column, const void *value)
{
	if (value != NULL)
		set_value(row, column, PointerGetDatum(value));
}

/* All columns but the id; those that only the relay fills stay null. */
static void
fill_row(RowValues *row, const OutboxMessage *message)
{
	memset(row->values, 0, sizeof(row->values));
	memset(row->isnull, true, sizeof(row->isnull));

	set_value(row, OUTBOX_CREATED_AT, TimestampTzGetDatum(message->created_at));
	set_value(row, OUTBOX_ATTEMPTS, Int32GetDatum(0));
	set_value(row, OUTBOX_VERSION, Int32GetDatum(message->version));
	set_value(row, OUTBOX_PERSISTENT, BoolGetDatum(message->persistent));
	set_value(row, OUTBOX_CALLER_ID, BoolGetDatum(message->caller_id));
	set_pointer(row, OUTBOX_MESSAGE_ID, message->message_id);
	set_pointer(row, OUTBOX_EXCHANGE, message->exchange);
	set_pointer(row, OUTBOX_ROUTING_KEY, message->routing_key);
	set_pointer(row, OUTBOX_CONTENT_TYPE, message->content_type);
	set_pointer(row, OUTBOX_BODY, message->body);
	set_pointer(row, OUTBOX_HEADERS, message->headers);
	set_pointer(row, OUTBOX_TYPE, message->type);
	set_pointer(row, OUTBOX_ORIGIN, message->origin);
	set_pointer(row, OUTBOX_CORRELATION_ID, message->correlation_id);
	set_pointer(row, OUTBOX_CAUSATION_ID, message->causation_id);
	set_pointer(row, OUTBOX_REPLY_TO, message->reply_to);
	set_pointer(row, OUTBOX_ORDERING_KEY, message->ordering_key);
	set_pointer(row, OUTBOX_PROPERTIES, message->properties);
	if (message->expiration >= 0)
		set_value(row, OUTBOX_EXPIRATION, Int64GetDatum(message->expiration));
	if (message->priority >= 0)
		set_value(row, OUTBOX_PRIORITY, Int16GetDatum(message->priority));
	if (message->delayed)
		set_value(row, OUTBOX_NOT_BEFORE, TimestampTzGetDatum(message->not_before));
	if (message->on_ladder)
		set_value(row, OUTBOX_LADDER_DUE_AT, TimestampTzGetDatum(message->ladder_due_at));
}

static void
insert_index_entry(Relation rel, const OutboxIndex *entry, RowValues *row, ItemPointer tid)
{
	Relation index = index_open(entry->relid, RowExclusiveLock);
	IndexInfo *info = entry->info;
	Datum values[INDEX_MAX_KEYS];
	bool isnull[INDEX_MAX_KEYS];
	int i;

	for (i = 0; i < info->ii_NumIndexAttrs; i++)
	{
		AttrNumber attnum = info->ii_IndexAttrNumbers[i];

		values[i] = row->values[attnum - 1];
		isnull[i] = row->isnull[attnum - 1];
	}
	(void) index_insert(index, values, isnull, tid, rel, info->ii_Unique ? UNIQUE_CHECK_YES : UNIQUE_CHECK_NO, false,
	                    info);
	index_close(index, RowExclusiveLock);
}

/* Heap (with TOAST) and indexes.  Nothing else of the table needs to hear of it: that is what shape->direct says. */
static int64
insert_direct(Relation rel, const OutboxShape *shape, int row_class, RowValues *row)
{
	int64 id = nextval_internal(shape->sequence, false);
	HeapTuple tuple;
	int i;

	set_value(row, OUTBOX_ID, Int64GetDatum(id));
	tuple = heap_form_tuple(RelationGetDescr(rel), row->values, row->isnull);
	heap_insert(rel, tuple, GetCurrentCommandId(true), 0, NULL);
	for (i = 0; i < shape->nindexes; i++)
	{
		if (shape->indexes[i].holds[row_class])
			insert_index_entry(rel, &shape->indexes[i], row, &tuple->t_self);
	}
	heap_freetuple(tuple);
	return id;
}

static SavedPlan insert_plan = {
    .sql =
        "INSERT INTO acemq.outbox (created_at, attempts, version, persistent, caller_id, message_id, exchange, "
        "routing_key, content_type, body, headers, type, origin, correlation_id, causation_id, reply_to, ordering_key, "
        "expiration, priority, not_before, ladder_due_at) "
        "VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18, $19, $20, $21) "
        "ON CONFLICT (message_id) WHERE caller_id DO NOTHING RETURNING id",
    .nargs = LAST_COLUMN - FIRST_COLUMN + 1,
    .argtypes = {TIMESTAMPTZOID, INT4OID, INT4OID,  BOOLOID,  BOOLOID, TEXTOID,        TEXTOID,
                 TEXTOID,        TEXTOID, BYTEAOID, JSONBOID, TEXTOID, TEXTOID,        TEXTOID,
                 TEXTOID,        TEXTOID, TEXTOID,  INT8OID,  INT2OID, TIMESTAMPTZOID, TIMESTAMPTZOID},
};

static SavedPlan insert_encoded_plan = {
    .sql = "INSERT INTO acemq.outbox (created_at, message_id, exchange, routing_key, content_type, body, ordering_key, "
           "not_before, properties, mandatory, caller_id, reply_to) "
           "VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12) "
           "ON CONFLICT (message_id) WHERE caller_id DO NOTHING RETURNING id",
    .nargs = 12,
    .argtypes = {TIMESTAMPTZOID, TEXTOID, TEXTOID, TEXTOID, TEXTOID, BYTEAOID, TEXTOID, TIMESTAMPTZOID, BYTEAOID,
                 BOOLOID, BOOLOID, TEXTOID},
};

static const OutboxColumn encoded_columns[] = {OUTBOX_CREATED_AT,   OUTBOX_MESSAGE_ID,   OUTBOX_EXCHANGE,
                                               OUTBOX_ROUTING_KEY,  OUTBOX_CONTENT_TYPE, OUTBOX_BODY,
                                               OUTBOX_ORDERING_KEY, OUTBOX_NOT_BEFORE,   OUTBOX_PROPERTIES,
                                               OUTBOX_MANDATORY,    OUTBOX_CALLER_ID,    OUTBOX_REPLY_TO};

static bool
insert_with_executor(const RowValues *row, int64 *id)
{
	bool encoded = !row->isnull[OUTBOX_PROPERTIES];
	SavedPlan *plan = encoded ? &insert_encoded_plan : &insert_plan;
	AsOwner save;
	Datum values[OUTBOX_COLUMNS];
	char nulls[OUTBOX_COLUMNS];
	bool added;

	for (int i = 0; i < plan->nargs; i++)
	{
		OutboxColumn column = encoded ? encoded_columns[i] : FIRST_COLUMN + i;

		values[i] = row->values[column];
		nulls[i] = row->isnull[column] ? 'n' : ' ';
	}

	as_owner_begin(&save, RowExclusiveLock);
	SPI_connect();
	/* With the transaction's own snapshot, a known message id that it does not show would be an error. */
	(void) saved_plan_run_fresh(plan, values, nulls, false);
	added = SPI_processed > 0;
	if (added)
		*id = spi_int64(0, 1);
	SPI_finish();
	as_owner_end(&save);
	return added;
}

/* False: the table is not one that takes such a row directly. */
static bool
try_direct(const OutboxMessage *message, RowValues *row, int64 *id)
{
	int row_class = (message->ordering_key != NULL ? ROW_ORDERED : 0) | (message->delayed ? ROW_DELAYED : 0);
	const OutboxShape *shape;
	Relation rel = outbox_table_open(&shape);
	bool direct = shape->direct[row_class];

	if (direct)
		*id = insert_direct(rel, shape, row_class, row);
	table_close(rel, NoLock);
	return direct;
}

static bool
insert_row(const OutboxMessage *message, int64 *id)
{
	RowValues row;

	fill_row(&row, message);
	if (message->properties != NULL)
		set_value(&row, OUTBOX_MANDATORY, BoolGetDatum(true)); /* see OUTBOX_IS_COPY */
	if (!message->caller_id && try_direct(message, &row, id))
		return true;
	return insert_with_executor(&row, id);
}

/* First the row: without it nobody would ask for the payload. */
static bool
insert_checked_in(const OutboxMessage *message, int64 *id)
{
	OutboxMessage checked = *message;
	char key[UUID_TEXT_LEN + 1];

	checked.body = claim_check_offload_frame(key);
	if (!insert_row(&checked, id))
		return false;
	claim_check_store_put(key, PointerGetDatum(message->body));
	return true;
}

/* One message for all ways of writing; the executor would say it in the words of an INSERT nobody wrote. */
void
outbox_refuse_read_only(const char *function)
{
	PreventCommandIfReadOnly(function);
	PreventCommandIfParallelMode(function);
	PreventCommandDuringRecovery(function);
}

/* The row is safe, but nobody in this server will send it. */
static void
warn_if_not_preloaded(void)
{
	static bool warned = false;

	if (acemq_shared != NULL || warned)
		return;
	warned = true;
	warn_caller(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE, "acemq is not in shared_preload_libraries",
	            "Messages are recorded, but no relay of this server sends them.",
	            "Set shared_preload_libraries = 'acemq' and restart the server.");
}

void
outbox_record(const OutboxMessage *message)
{
	bool offloads = message->properties == NULL && claim_check_offloads(message->body);
	NullableDatum last = lastval_save();
	int64 id;

	message = outbox_schema_admit(message);
	if (offloads ? insert_checked_in(message, &id) : insert_row(message, &id))
		wake_note_added(id);
	else if (message->caller_id)
		outbox_repeat_check(message);
	lastval_restore(last);
	warn_if_not_preloaded();
}

void
outbox_record_json(const void *const args[ARG_NOT_BEFORE])
{
	OutboxMessage message;
	LOCAL_FCINFO(call, ARG_NOT_BEFORE);

	for (int i = 0; i < ARG_NOT_BEFORE; i++)
		call->args[i] = (NullableDatum){PointerGetDatum(args[i]), args[i] == NULL};
	outbox_args_read(call, 0, ARG_NOT_BEFORE, PAYLOAD_JSON, &message);
	outbox_record(&message);
}

/* An operator must be able to name the copy of a message that has no id.  The name must fit into an index entry. */
static text *
row_name(const char *message_id)
{
	char generated[UUID_TEXT_LEN + 1];

	if (message_id != NULL && message_id[0] != '\0')
		return cstring_to_text_with_len(message_id, pg_mbcliplen(message_id, strlen(message_id), ACEMQ_MAX_SHORTSTR));
	uuid_v4(generated);
	return cstring_to_text(generated);
}

void
outbox_record_encoded(const EncodedMessage *encoded)
{
	OutboxMessage message = {
	    .message_id = row_name(encoded->message_id),
	    .reply_to = encoded->step_queue ? cstring_to_text(encoded->step_queue) : NULL,
	    .exchange = cstring_to_text(encoded->exchange),
	    .routing_key = cstring_to_text(encoded->routing_key),
	    .content_type = cstring_to_text(""),
	    .body = cstring_to_text_with_len(encoded->body ? encoded->body : "", encoded->body_len),
	    .version = 1,
	    .persistent = true,
	    .priority = -1,
	    .expiration = -1,
	    .created_at = GetCurrentTimestamp(),
	    .delayed = encoded->not_before != 0,
	    .not_before = encoded->not_before,
	    .properties = cstring_to_text_with_len(encoded->properties, encoded->properties_len),
	};
	NullableDatum last = lastval_save();
	RowValues row;
	int64 id;

	if (encoded->facts != NULL)
		message.headers = DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(encoded->facts)));
	fill_row(&row, &message);
	if (encoded->not_mandatory)
		set_value(&row, OUTBOX_MANDATORY, BoolGetDatum(false));

	/* The original is acknowledged next, so a row that a trigger swallows would be a lost message. */
	if (!try_direct(&message, &row, &id) && !insert_with_executor(&row, &id))
		ereport(ERROR, (errcode(ERRCODE_TRIGGERED_DATA_CHANGE_VIOLATION),
		                errmsg("a trigger on table acemq.outbox has kept a message from being added")));
	wake_note_added(id);
	lastval_restore(last);
	warn_if_not_preloaded();
}
