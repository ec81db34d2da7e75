/*
 * content.c
 *		A received message as SQL values: its body and payload, and acemq.message.
 */
#include "content.h"

#include "base/compat.h"
#include "claim_check/claim_check_store.h"
#include "copy.h"
#include "wire/claim_check_frame.h"
#include "wire/header_json.h"

#include "access/htup_details.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"
#include "utils/typcache.h"

/* Some .NET publishers begin with it, and RFC 8259 lets a parser ignore it. */
#define BYTE_ORDER_MARK     "\xef\xbb\xbf"
#define BYTE_ORDER_MARK_LEN 3

/* Raises an error unless the bytes are JSON that this database can hold. */
static Jsonb *
parse_json(WireBytes json)
{
	char *string;

	if (json.len >= BYTE_ORDER_MARK_LEN && memcmp(json.data, BYTE_ORDER_MARK, BYTE_ORDER_MARK_LEN) == 0)
		json = (WireBytes){json.data + BYTE_ORDER_MARK_LEN, json.len - BYTE_ORDER_MARK_LEN};
	string = pg_any_to_server(json.data, json.len, PG_UTF8);
	if (string == json.data)
		string = pnstrdup(json.data, json.len);
	return DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(string)));
}

/*
 * PostgreSQL 15 has no soft input errors.  The parser holds nothing but memory,
 * so its errors can be caught without a subtransaction.
 */
Jsonb *
content_parse_json(WireBytes json, const char **problem)
{
	MemoryContext caller = CurrentMemoryContext;
	Jsonb *volatile result = NULL;

	PG_TRY();
	{
		result = parse_json(json);
	}
	PG_CATCH();
	{
		int category = ERRCODE_TO_CATEGORY(geterrcode());

		/* A cancel or a recovery conflict says nothing about the bytes. */
		if (category == ERRCODE_OPERATOR_INTERVENTION || category == ERRCODE_TRANSACTION_ROLLBACK)
			PG_RE_THROW();
		MemoryContextSwitchTo(caller);
		*problem = CopyErrorData()->message;
		FlushErrorState();
	}
	PG_END_TRY();
	return result;
}

/* The claim-check frame around a body, judged by its first bytes. */
static ClaimCheckFrame
frame_of(WireBytes body)
{
	return claim_check_frame_of(cstring_to_text_with_len(body.data, Min(body.len, CLAIM_CHECK_HEADER)));
}

bool
content_needs_transaction(const Received *message)
{
	return GetDatabaseEncoding() != PG_UTF8 || frame_of(message->body) == CLAIM_CHECK_CHECKED;
}

/* Replace a framed body by its payload.  Returns the problem, or NULL. */
static const char *
redeem(WireBytes *body)
{
	ClaimCheckFrame frame = frame_of(*body);
	WireBytes inner;
	bytea *stored;

	if (frame == CLAIM_CHECK_UNFRAMED)
		return NULL;
	inner = (WireBytes){body->data + CLAIM_CHECK_HEADER, body->len - CLAIM_CHECK_HEADER};
	if (frame == CLAIM_CHECK_INLINE)
	{
		*body = inner;
		return NULL;
	}
	if (!claim_check_is_key(inner.data, inner.len))
		return "the claim check has a malformed key";
	stored = claim_check_store_get(cstring_to_text_with_len(inner.data, inner.len));
	if (stored == NULL)
		return psprintf("claim check \"%s\" is not in the store of this database", pnstrdup(inner.data, inner.len));
	*body = (WireBytes){VARDATA(stored), (int) VARSIZE(stored) - VARHDRSZ};
	return NULL;
}

void
content_read(const Received *message, Content *content)
{
	WireBytes label = message->properties.content_type;

	*content = (Content){.body = message->body};
	content->problem = redeem(&content->body);
	if (content->problem != NULL)
		content->undecodable = true;
	else if (label.len > 0 && !content_type_is_json(label))
		content->problem = "the content type is not JSON";
	else
	{
		content->payload = content_parse_json(content->body, &content->problem);
		content->undecodable = content->payload == NULL && label.len > 0;
	}
}

#define MESSAGE_ATTRIBUTES 20

/* A row that is filled in attribute by attribute. */
typedef struct Row
{
	TupleDesc desc;
	int count;
	Datum values[MESSAGE_ATTRIBUTES];
	bool nulls[MESSAGE_ATTRIBUTES];
} Row;

Oid
message_schema_type(const char *name)
{
	return GetSysCacheOid2(TYPENAMENSP, Anum_pg_type_oid, CStringGetDatum(name),
	                       ObjectIdGetDatum(get_namespace_oid(ACEMQ_SCHEMA, false)));
}

Oid
message_type(void)
{
	return message_schema_type("message");
}

/* Append an attribute.  The type's owner may have altered it, and a wrong datum would crash the server. */
static void
add(Row *row, Oid type, Datum value, bool isnull)
{
	if (row->desc->natts != MESSAGE_ATTRIBUTES || TupleDescAttr(row->desc, row->count)->atttypid != type)
		ereport(ERROR,
		        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE), errmsg("type acemq.message has been changed"),
		         errhint("Restore the attributes with which the extension created it.")));
	row->values[row->count] = value;
	row->nulls[row->count++] = isnull;
}

/* Append an attribute that is passed by reference; NULL is null. */
static void
add_pointer(Row *row, Oid type, const void *value)
{
	add(row, type, PointerGetDatum(value), value == NULL);
}

/* Append received bytes as text. */
static void
add_text(Row *row, WireBytes bytes)
{
	add_pointer(row, TEXTOID, bytes.data != NULL ? cstring_to_text(header_bytes_to_text(bytes.data, bytes.len)) : NULL);
}

/* The headers outside the reserved prefix. */
static Jsonb *
application_headers(const Received *message)
{
	const int prefix_len = sizeof(ACEMQ_RESERVED_PREFIX) - 1;
	WireTable table = {0};

	for (int i = 0; i < message->headers.count; i++)
	{
		const WireField *field = &message->headers.fields[i];

		if (field->name_len < prefix_len || memcmp(field->name, ACEMQ_RESERVED_PREFIX, prefix_len) != 0)
			*wire_table_add(&table, field->name, field->name_len, field->kind) = *field;
	}
	return header_table_to_json(&table);
}

/* Add a number unless it is negative, which means absent. */
static void
add_number(WireTable *table, const char *name, int64 value)
{
	if (value >= 0)
		wire_table_add_int(table, name, WIRE_INT64, value);
}

/* The basic properties that are set, and the route of a pipeline. */
static Jsonb *
properties_json(const Received *message)
{
	const WireProperties *basic = &message->properties;
	WireTable table = {0};

	copy_add_header(&table, "content_type", basic->content_type);
	copy_add_header(&table, "content_encoding", basic->content_encoding);
	add_number(&table, "delivery_mode", basic->delivery_mode);
	add_number(&table, "priority", basic->priority);
	copy_add_header(&table, "correlation_id", basic->correlation_id);
	copy_add_header(&table, "reply_to", basic->reply_to);
	copy_add_header(&table, "expiration", basic->expiration);
	copy_add_header(&table, "message_id", basic->message_id);
	if (basic->has_timestamp)
		wire_table_add_int(&table, "timestamp", WIRE_INT64, (int64) basic->timestamp);
	copy_add_header(&table, "type", basic->type);
	copy_add_header(&table, "user_id", basic->user_id);
	copy_add_header(&table, "app_id", basic->app_id);
	copy_add_header(&table, "cluster_id", basic->cluster_id);
	copy_add_header(&table, "route", received_text(message, "x-acemq-route"));
	add_number(&table, "route_position", received_integer(message, "x-acemq-route-position", -1));
	copy_add_header(&table, "route_id", received_text(message, "x-acemq-route-id"));
	return header_table_to_json(&table);
}

Datum
message_value(const Received *message, const Content *content, const char *queue, bool redelivered)
{
	Content read_here;
	Row row = {0};
	HeapTuple tuple;

	if (content == NULL)
	{
		content_read(message, &read_here);
		content = &read_here;
	}
	row.desc = lookup_rowtype_tupdesc(message_type(), -1);
	add_text(&row, message->id);
	add_text(&row, message->type);
	add(&row, INT4OID, Int32GetDatum(message->version), false);
	add_text(&row, message->correlation_id);
	add_text(&row, message->causation_id);
	add(&row, INT4OID, Int32GetDatum(message->attempt), false);
	add(&row, TIMESTAMPTZOID, TimestampTzGetDatum(message->first_seen), false);
	add_text(&row, message->origin);
	add_text(&row, message->exchange);
	add_text(&row, message->routing_key);
	add_pointer(&row, TEXTOID, queue != NULL ? cstring_to_text(queue) : NULL);
	add(&row, BOOLOID, BoolGetDatum(redelivered), false);
	add_text(&row, message->properties.content_type);
	add_text(&row, message->reply_to);
	add_text(&row, message->error);
	add(&row, INT8OID, Int64GetDatum(message->stream_offset), message->stream_offset < 0);
	add_pointer(&row, JSONBOID, application_headers(message));
	add_pointer(&row, JSONBOID, properties_json(message));
	add_pointer(&row, BYTEAOID, cstring_to_text_with_len(content->body.data, content->body.len));
	add_pointer(&row, JSONBOID, content->payload);
	tuple = heap_form_tuple(row.desc, row.values, row.nulls);
	ReleaseTupleDesc(row.desc);
	return HeapTupleGetDatum(tuple);
}
