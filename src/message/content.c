/*
 * content.c
 *		A received message as SQL values, inside the server: its payload as jsonb, and acemq.message.
 */
#include "content.h"

#include "base/compat.h"
#include "base/server_text.h"
#include "base/warning.h"
#include "claim_check/claim_check_shared.h"
#include "claim_check/claim_check_store.h"
#include "message/decode.h"
#include "message/unpack.h"
#include "registry/schema_avro.h"
#include "registry/schema_rows.h"
#include "registry/validator.h"
#include "wire/body_json.h"
#include "wire/claim_check_frame.h"
#include "wire/header_json.h"

#include "access/htup_details.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/memutils.h"
#include "utils/resowner.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"
#include "utils/typcache.h"

/* The parser's detail quotes a token, which can be the whole body. */
#define MAX_DETAIL 200

/* One attempt to turn a body into a payload. */
typedef struct Parse
{
	const Received *message;
	WireBytes bytes; /* the body, as far as it is decoded */
	const char *problem;
	bool too_large;
} Parse;

/* Returns the payload, or sets the problem, or raises an error.  It may hold nothing but memory. */
typedef Jsonb *(*Parser)(Parse *parse);

/* ---- the payload ---- */

static Jsonb *
parse_utf8(Parse *parse)
{
	return body_to_jsonb(parse->bytes);
}

static Jsonb *
parse_json_body(Parse *parse)
{
	parse->problem = content_decode_json(parse->message, &parse->bytes, &parse->too_large);
	return parse->problem == NULL ? parse_utf8(parse) : NULL;
}

/* In PG_CATCH: a cancel or a recovery conflict says nothing about the message. */
static bool
was_interrupted(void)
{
	int category = ERRCODE_TO_CATEGORY(geterrcode());

	return category == ERRCODE_OPERATOR_INTERVENTION || category == ERRCODE_TRANSACTION_ROLLBACK;
}

/* In PG_CATCH: end the error and return its text. */
static char *
take_error(void)
{
	ErrorData *error = CopyErrorData();
	int len;

	FlushErrorState();
	if (error->detail == NULL)
		return error->message;
	len = pg_encoding_verifymbstr(server_text_encoding(), error->detail, (int) strnlen(error->detail, MAX_DETAIL));
	return psprintf("%s: %.*s", error->message, len, error->detail);
}

/*
 * Set the payload or the problem.  PostgreSQL 15 has no soft input errors, but a parser's
 * can be caught without a subtransaction.  It takes many times the body's size,
 * so its memory is released at once, and before a failure is described.
 */
static void
run_parser(Parser parser, Parse *parse, Content *content)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "acemq payload", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);

	PG_TRY();
	{
		Jsonb *payload = parser(parse);

		MemoryContextSwitchTo(caller);
		content->payload = payload != NULL ? DatumGetJsonbPCopy(JsonbPGetDatum(payload)) : NULL;
		content->problem = payload != NULL ? NULL : pstrdup(parse->problem);
		content->too_large = parse->too_large && content_resembles_json(parse->bytes);
	}
	PG_CATCH();
	{
		bool out_of_memory = geterrcode() == ERRCODE_OUT_OF_MEMORY;
		const char *cause =
		    parse->message != NULL && !out_of_memory ? decode_diagnose(parse->message, parse->bytes) : NULL;

		MemoryContextSwitchTo(caller);
		if (was_interrupted())
			PG_RE_THROW();
		content->too_large = ERRCODE_TO_CATEGORY(geterrcode()) != ERRCODE_DATA_EXCEPTION &&
		                     geterrcode() != ERRCODE_STATEMENT_TOO_COMPLEX && content_resembles_json(parse->bytes);
		MemoryContextReset(scratch);
		content->problem = take_error();
		if (out_of_memory)
			content->problem = psprintf("out of memory while parsing a body of %d bytes", parse->bytes.len);
		else if (cause != NULL)
			content->problem = cause;
	}
	PG_END_TRY();
	MemoryContextDelete(scratch);
}

Jsonb *
content_parse_json(WireBytes json, const char **problem)
{
	Content content = {0};

	run_parser(parse_utf8, &(Parse){.bytes = json}, &content);
	*problem = content.problem;
	return content.payload;
}

void
content_parse_as_json(const Received *message, Content *content)
{
	run_parser(parse_json_body, &(Parse){message, content->body}, content);
}

/*
 * Not a Parser, because it reads the registry.  A database without Avro schemas can
 * only store or forward such bodies, so there a handler of acemq.message still gets them.
 */
void
content_parse_as_avro(const Received *message, Content *content)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "acemq payload", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);
	WireBytes bytes = content->body;
	bool too_large;
	const char *problem = content_unpack(message, &bytes, &too_large);
	Jsonb *payload = problem == NULL ? schema_avro_payload(bytes.data, bytes.len, &problem) : NULL;

	content->undecodable = payload == NULL && schema_any_is_avro();
	MemoryContextSwitchTo(caller);
	content->payload = payload != NULL ? DatumGetJsonbPCopy(JsonbPGetDatum(payload)) : NULL;
	content->problem = payload != NULL ? NULL : pstrdup(problem);
	content->failed_avro = payload == NULL;
	MemoryContextDelete(scratch);
}

bool
content_has_schema(const Received *message)
{
	return validator_any() && validator_exists(header_bytes_to_text(message->type.data, message->type.len));
}

char *
content_field(const Content *content, char *const *path, int depth)
{
	bool missing = true;
	Datum *steps = palloc(depth * sizeof(Datum));
	Datum found;
	Jsonb *field;
	JsonbValue scalar;
	char *hex;

	for (int i = 0; i < depth; i++)
		steps[i] = CStringGetTextDatum(path[i]);
	found = content->payload != NULL ? jsonb_get_element(content->payload, steps, depth, &missing, false) : 0;
	if (missing)
		return NULL;
	field = DatumGetJsonbP(found);
	if (JsonbExtractScalar(&field->root, &scalar))
	{
		if (scalar.type == jbvString)
			return scalar.val.string.len > 0 ? pnstrdup(scalar.val.string.val, scalar.val.string.len) : NULL;
		return scalar.type != jbvNull ? JsonbToCString(NULL, &field->root, 0) : NULL;
	}

	/* An object or array in its binary form: as text, a few thousand numbers like 1e131071 would exceed 1 GB. */
	hex = palloc0((Size) VARSIZE(field) * 2 + 1);
	(void) hex_encode(VARDATA(field), VARSIZE(field) - VARHDRSZ, hex);
	return hex;
}

WireBytes
content_field_as_json(const Content *content, char *const *path, int depth)
{
	Jsonb *field = content->payload;
	JsonbValue scalar;

	if (field == NULL)
		return WIRE_ABSENT;
	for (int i = 0; i < depth; i++)
	{
		Datum step = CStringGetTextDatum(path[i]);
		bool missing;
		Datum found = jsonb_get_element(field, &step, 1, &missing, false);

		if (missing)
			return WIRE_ABSENT;
		field = DatumGetJsonbP(found);
		if (JsonbExtractScalar(&field->root, &scalar) && scalar.type == jbvNull)
			break;
	}
	return wire_bytes(server_text_to_utf8(JsonbToCString(NULL, &field->root, 0)));
}

/* ---- the body ---- */

bool
content_needs_transaction(const Received *message)
{
	return GetDatabaseEncoding() != PG_UTF8 ||
	       claim_check_frame_of_bytes(message->body.data, message->body.len) == CLAIM_CHECK_CHECKED ||
	       content_type_is(message->properties.content_type, AVRO_CONTENT_TYPE);
}

/* Replace a claim check by its payload, if that was found. */
static void
redeem(Content *content, bytea *stored)
{
	if (stored != NULL)
		*content = (Content){.body = {VARDATA(stored), (int) VARSIZE(stored) - VARHDRSZ}};
}

void
content_redeem(Content *content)
{
	redeem(content, claim_check_store_get(cstring_to_text(content->claim)));
}

void
content_fetch(Content *content)
{
	if (content->claim != NULL)
		redeem(content, claim_check_shared_get(content->claim));
}

void
content_read(const Received *message, Content *content)
{
	content_open(message, content);
	content_fetch(content);
	content_parse(message, content);
}

/* An operator must be able to list the dead letters that a failing store has caused. */
static void
fetch_or_warn(Content *content)
{
	MemoryContext caller = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;

	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(caller);
	PG_TRY();
	{
		content_fetch(content);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		bool interrupted = was_interrupted();
		ErrorData *error;

		MemoryContextSwitchTo(caller);
		error = CopyErrorData();
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
		if (interrupted)
			ReThrowError(error);
		warn_caller(error->sqlerrcode, psprintf("could not redeem a claim check: %s", error->message), NULL,
		            "The message is shown with its claim check as the body, and without a payload.");
	}
	PG_END_TRY();
	MemoryContextSwitchTo(caller);
	CurrentResourceOwner = owner;
}

/* ---- acemq.message ---- */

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

Datum
message_value(const Received *message, const Content *content, const char *queue, bool redelivered)
{
	WireTable headers = message_header_table(message);
	WireTable properties = message_property_table(message);
	Content read_here;
	Row row = {0};
	HeapTuple tuple;

	if (content == NULL)
	{
		content_open(message, &read_here);
		if (read_here.claim != NULL)
			fetch_or_warn(&read_here);
		content_parse(message, &read_here);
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
	add_pointer(&row, JSONBOID, header_table_to_json(&headers));
	add_pointer(&row, JSONBOID, header_table_to_json(&properties));
	add_pointer(&row, BYTEAOID, cstring_to_text_with_len(content->body.data, content->body.len));
	add_pointer(&row, JSONBOID, content->payload);
	tuple = heap_form_tuple(row.desc, row.values, row.nulls);
	ReleaseTupleDesc(row.desc);
	return HeapTupleGetDatum(tuple);
}
