/*-------------------------------------------------------------------------
 *
 * outbox_row.c
 *		A tuple of the outbox as a row in the worker's memory.
 *
 * Bodies are not detoasted until the relay keeps the row, so a scan over rows
 * of a held lane does not read megabytes for nothing.
 *
 * May depend on: outbox_row.h, core/base/compat.h, src/outbox/outbox_table.h, src/base/server_text.h.
 *
 *-------------------------------------------------------------------------
 */
#include "outbox_row.h"

#include "access/detoast.h"
#include "access/htup_details.h"
#include "catalog/pg_type.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"

#include "base/compat.h"
#include "base/error_texts.h"
#include "base/server_text.h"
#include "outbox/outbox_table.h"
#include "topology/holds.h"

/* Among a row's headers, this keeps its ordering key off the wire, as in acemq._with_ordering_key(). */
#define LANE_ONLY_MARK "acemq-lane-only"

/* Of a tuple, each where OutboxColumn has it; what a SELECT adds comes after them. */
typedef struct Fields
{
	TupleDesc desc;
	Datum values[OUTBOX_COLUMNS + 1];
	bool nulls[OUTBOX_COLUMNS + 1];
} Fields;

static bool has_more_keys(const Fields *fields);
static bool was_returned(const Fields *fields);
static Size texts_size(const OutboxRow *row);
static TimestampTz read_time(const Fields *fields, OutboxColumn column);
static int64 read_int(const Fields *fields, OutboxColumn column, Oid type, int64 if_null);
static char *read_text(const Fields *fields, OutboxColumn column);
static char *read_required(const Fields *fields, OutboxColumn column);
pg_noreturn static void refuse_null(const Fields *fields, OutboxColumn column);

void
outbox_row_read(OutboxRow *row, HeapTuple tuple, TupleDesc desc)
{
	Fields fields;

	Assert(desc->natts <= lengthof(fields.values));
	fields.desc = desc;
	heap_deform_tuple(tuple, desc, fields.values, fields.nulls);
	if (fields.nulls[OUTBOX_BODY])
		refuse_null(&fields, OUTBOX_BODY);
	memset(row, 0, sizeof(OutboxRow));
	row->locked = TransactionIdIsValid(DatumGetTransactionId(fields.values[OUTBOX_COLUMNS]));
	row->id = read_int(&fields, OUTBOX_ID, INT8OID, 0);
	row->created_at = read_time(&fields, OUTBOX_CREATED_AT);
	row->not_before = read_time(&fields, OUTBOX_NOT_BEFORE);
	row->ladder_due_at = read_time(&fields, OUTBOX_LADDER_DUE_AT);
	row->next_attempt_at = read_time(&fields, OUTBOX_NEXT_ATTEMPT_AT);
	row->leased_until = read_time(&fields, OUTBOX_LEASED_UNTIL);
	row->attempts = (int) read_int(&fields, OUTBOX_ATTEMPTS, INT4OID, 0);
	/* An early try (retry_early.sql) is like a repeat of the last attempt. */
	if (row->attempts < 0)
	{
		row->attempts = -1 - row->attempts;
		row->planned_at = row->next_attempt_at;
		row->next_attempt_at = 0;
	}
	row->envelope.version = (int) read_int(&fields, OUTBOX_VERSION, INT4OID, 1);
	row->expiration = read_int(&fields, OUTBOX_EXPIRATION, INT8OID, -1);
	/* With a priority, a message would pass the earlier ones of its key in the queue. */
	row->priority = fields.nulls[OUTBOX_ORDERING_KEY] ? (int) read_int(&fields, OUTBOX_PRIORITY, INT2OID, -1) : -1;
	row->persistent = DatumGetBool(fields.values[OUTBOX_PERSISTENT]);
	row->mandatory = fields.nulls[OUTBOX_MANDATORY] || DatumGetBool(fields.values[OUTBOX_MANDATORY]);
	row->encoded = !fields.nulls[OUTBOX_PROPERTIES];
	row->is_copy = row->encoded && (fields.nulls[OUTBOX_MANDATORY] || !row->mandatory);
	row->message_id = read_required(&fields, OUTBOX_MESSAGE_ID);
	row->exchange = read_required(&fields, OUTBOX_EXCHANGE);
	row->routing_key = read_required(&fields, OUTBOX_ROUTING_KEY);
	row->content_type = read_required(&fields, OUTBOX_CONTENT_TYPE);
	row->envelope.type = read_text(&fields, OUTBOX_TYPE);
	row->envelope.origin = read_text(&fields, OUTBOX_ORIGIN);
	row->envelope.correlation_id = read_text(&fields, OUTBOX_CORRELATION_ID);
	row->envelope.causation_id = read_text(&fields, OUTBOX_CAUSATION_ID);
	row->envelope.reply_to = read_text(&fields, OUTBOX_REPLY_TO);
	row->ordering_key = read_text(&fields, OUTBOX_ORDERING_KEY);
	row->has_more_keys = holds_exist() && has_more_keys(&fields);
	row->lacked_route = row->planned_at != 0 || was_returned(&fields);
	row_choose_rung(row, 0);
	row->body_len = toast_raw_datum_size(fields.values[OUTBOX_BODY]) - VARHDRSZ;
	row->size = sizeof(OutboxRow) + texts_size(row) + row->body_len;
	if (!fields.nulls[OUTBOX_HEADERS])
		row->size += toast_raw_datum_size(fields.values[OUTBOX_HEADERS]);
	if (row->encoded)
		row->size += toast_raw_datum_size(fields.values[OUTBOX_PROPERTIES]);
}

static bool
has_header(Jsonb *headers, const char *name)
{
	return headers != NULL && JB_ROOT_IS_OBJECT(headers) &&
	       getKeyJsonValueFromContainer(&headers->root, name, (int) strlen(name), &(JsonbValue){0}) != NULL;
}

static bool
has_more_keys(const Fields *fields)
{
	Jsonb *headers;

	if (!fields->nulls[OUTBOX_PROPERTIES])
	{
		bytea *properties = DatumGetByteaPP(fields->values[OUTBOX_PROPERTIES]);

		return holds_properties_add_keys((WireBytes){VARDATA_ANY(properties), VARSIZE_ANY_EXHDR(properties)});
	}
	if (fields->nulls[OUTBOX_HEADERS])
		return false;
	headers = DatumGetJsonbP(fields->values[OUTBOX_HEADERS]);
	return has_header(headers, "CC") || has_header(headers, "BCC");
}

static bool
was_returned(const Fields *fields)
{
	const char *error = read_text(fields, OUTBOX_LAST_ERROR);

	return error != NULL && strncmp(error, ERROR_TEXT_RETURNED, strlen(ERROR_TEXT_RETURNED)) == 0;
}

bool
outbox_row_is_held(const OutboxRow *row)
{
	const char *routing_key = row->has_more_keys ? NULL : row_wire_routing_key(row);

	return holds_find(row_wire_exchange(row), routing_key, row_since(row)) != NULL;
}

static Size
text_size(const char *text)
{
	return text ? strlen(text) + 1 : 0;
}

static Size
texts_size(const OutboxRow *row)
{
	return text_size(row->message_id) + text_size(row->exchange) + text_size(row->routing_key) +
	       text_size(row->content_type) + text_size(row->envelope.type) + text_size(row->envelope.origin) +
	       text_size(row->envelope.correlation_id) + text_size(row->envelope.causation_id) +
	       text_size(row->envelope.reply_to) + text_size(row->ordering_key);
}

/* 0 is none; the moment that is stored as 0, 2000-01-01 in UTC, is taken for the microsecond after it. */
static TimestampTz
read_time(const Fields *fields, OutboxColumn column)
{
	TimestampTz time;

	if (fields->nulls[column])
		return 0;
	time = DatumGetTimestampTz(fields->values[column]);
	return time != 0 ? time : 1;
}

static int64
read_int(const Fields *fields, OutboxColumn column, Oid type, int64 if_null)
{
	Datum value = fields->values[column];

	if (fields->nulls[column])
		return if_null;
	switch (type)
	{
		case INT2OID:
			return DatumGetInt16(value);
		case INT4OID:
			return DatumGetInt32(value);
		default:
			return DatumGetInt64(value);
	}
}

/*
 * From one encoding to another; the same string if it does not convert.
 * outbox_add has made sure that names do; a row put in by hand may hold one
 * that does not, and must not stop the others: it goes out byte for byte, and
 * the broker decides.
 */
static char *
convert_name(const char *string, int from, int to)
{
	char *converted;

	if (from == to || from == PG_SQL_ASCII || to == PG_SQL_ASCII)
		return unconstify(char *, string);
	converted = server_text_convert(string, from, to);
	return converted != NULL ? converted : unconstify(char *, string);
}

static char *
to_utf8(char *string)
{
	return convert_name(string, GetDatabaseEncoding(), PG_UTF8);
}

char *
outbox_row_name(const char *string)
{
	return convert_name(string, PG_UTF8, GetDatabaseEncoding());
}

static char *
read_text(const Fields *fields, OutboxColumn column)
{
	return fields->nulls[column] ? NULL : to_utf8(TextDatumGetCString(fields->values[column]));
}

static char *
read_required(const Fields *fields, OutboxColumn column)
{
	char *text = read_text(fields, column);

	if (text == NULL)
		refuse_null(fields, column);
	return text;
}

/* The table declares it NOT NULL; its owner may have ended that. */
static void
refuse_null(const Fields *fields, OutboxColumn column)
{
	ereport(ERROR,
	        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
	         errmsg("table \"%s.outbox\" has been changed: column \"%s\" of the row with id " INT64_FORMAT " is null",
	                ACEMQ_SCHEMA, NameStr(TupleDescAttr(fields->desc, column)->attname),
	                read_int(fields, OUTBOX_ID, INT8OID, 0)),
	         errhint("Give the row a value, or delete it, and make the column NOT NULL again.")));
}

/* ---- keeping a row ---- */

static char *
copy_text(char **next, const char *text)
{
	Size len;
	char *copy;

	if (text == NULL)
		return NULL;
	len = strlen(text) + 1;
	copy = *next;
	memcpy(copy, text, len);
	*next += len;
	return copy;
}

/* Detoast a column that is not null to *next, with its length word, and advance *next. */
static struct varlena *
copy_column(char **next, HeapTuple tuple, TupleDesc desc, OutboxColumn column)
{
	bool isnull;
	Datum stored = heap_getattr(tuple, column + 1, desc, &isnull);
	struct varlena *value = PG_DETOAST_DATUM(stored);
	struct varlena *copy = memcpy(*next, value, VARSIZE(value));

	*next += INTALIGN(VARSIZE(value));
	if (PointerGetDatum(value) != stored)
		pfree(value);
	return copy;
}

/* One chunk for the struct, the headers, the texts and the body, so that a row costs one palloc and one pfree. */
OutboxRow *
outbox_row_keep(const OutboxRow *row, HeapTuple tuple, TupleDesc desc, MemoryContext context)
{
	/* row->size lacks the body's length word and the padding of three columns. */
	OutboxRow *copy = MemoryContextAllocHuge(context, row->size + 4 * sizeof(int32));
	char *next = (char *) (copy + 1);

	*copy = *row;
	copy->body = VARDATA(copy_column(&next, tuple, desc, OUTBOX_BODY));
	if (!heap_attisnull(tuple, OUTBOX_HEADERS + 1, desc))
		copy->envelope.headers = (Jsonb *) copy_column(&next, tuple, desc, OUTBOX_HEADERS);
	if (row->encoded)
	{
		bytea *properties = copy_column(&next, tuple, desc, OUTBOX_PROPERTIES);

		copy->properties = (WireBytes){VARDATA(properties), (int) VARSIZE(properties) - VARHDRSZ};
	}
	copy->message_id = copy_text(&next, row->message_id);
	copy->exchange = copy_text(&next, row->exchange);
	copy->routing_key = copy_text(&next, row->routing_key);
	copy->content_type = copy_text(&next, row->content_type);
	copy->envelope.type = copy_text(&next, row->envelope.type);
	copy->envelope.origin = copy_text(&next, row->envelope.origin);
	copy->envelope.correlation_id = copy_text(&next, row->envelope.correlation_id);
	copy->envelope.causation_id = copy_text(&next, row->envelope.causation_id);
	copy->envelope.reply_to = copy_text(&next, row->envelope.reply_to);
	copy->ordering_key = copy_text(&next, row->ordering_key);
	if (!has_header(copy->envelope.headers, LANE_ONLY_MARK))
		copy->envelope.ordering_key = copy->ordering_key;
	copy->envelope.message_id = copy->message_id;
	copy->envelope.routing_key = copy->routing_key;
	copy->envelope.first_seen = row->created_at;
	copy->envelope.due_at = Max(row_due(row), row->ladder_due_at);
	return copy;
}
