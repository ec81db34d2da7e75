/*
 * schema_avro.c
 *		acemq.avro_encode(), avro_decode() and avro_bundle(): the frame, and a cache of parsed schemas.
 *
 * A trigger turns every change of the registry into a relcache invalidation, which drops the
 * cache.  PostgreSQL delivers it to other sessions and standbys at commit, and to the changing
 * session again at a rollback, after which the id can mean another schema.
 */
#include "schema_avro.h"

#include "avro/avro.h"
#include "config/guc.h"
#include "db/our_table.h"
#include "db/sql_args.h"
#include "schema_compatibility.h"

#include "catalog/pg_type.h"
#include "libpq/pqformat.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/hsearch.h"
#include "utils/inval.h"
#include "utils/memutils.h"

PG_FUNCTION_INFO_V1(acemq_avro_encode);
PG_FUNCTION_INFO_V1(acemq_avro_decode);
PG_FUNCTION_INFO_V1(acemq_avro_bundle);
PG_FUNCTION_INFO_V1(acemq_schema_registry_changed);

/* A zero byte and the id, big-endian. */
#define FRAME_LEN 5
#define NO_FRAME  "the body does not begin with a zero byte and a schema id"

/* Beyond acemq.max_body_size, jsonb may be at most this many times larger than its Avro. */
#define MAX_EXPANSION 1000

#define KEY_SIZE (16 + 4 * SCHEMA_MAX_SUBJECT)

typedef struct Schema
{
	int32 id;
	char *format;
	char *definition;
	const AvroType *type; /* NULL until it is parsed */
} Schema;

typedef struct Version
{
	char key[KEY_SIZE]; /* "version subject"; 0 is the latest */
	Schema *schema;
} Version;

static struct
{
	MemoryContext context;
	HTAB *schemas;
	HTAB *versions;
	Oid registry;
	Oid level_table;
	bool valid;
	int loading; /* a lookup can run a row security policy, which could call us */
} cache;

Datum
acemq_schema_registry_changed(PG_FUNCTION_ARGS)
{
	/* Invalidating the registry itself would replan every statement of the next registration. */
	CacheInvalidateRelcacheByRelid(our_table_id(SCHEMA_LEVEL_TABLE));
	return PointerGetDatum(NULL);
}

static void
invalidate(Datum unused, Oid table)
{
	if (table == cache.registry || table == cache.level_table || !OidIsValid(table))
		cache.valid = false;
}

static HTAB *
create_table(Size key_size, Size entry_size, int key_kind)
{
	HASHCTL options = {.keysize = key_size, .entrysize = entry_size, .hcxt = cache.context};

	return hash_create("acemq Avro schemas", 16, &options, HASH_ELEM | HASH_CONTEXT | key_kind);
}

/* Call before the lookups for one value.  Their results stay valid until the next call. */
static void
refresh_cache(void)
{
	AcceptInvalidationMessages();
	if (cache.valid || cache.loading > 0)
		return;
	if (cache.context == NULL)
	{
		cache.context = AllocSetContextCreate(CacheMemoryContext, "acemq Avro cache", ALLOCSET_DEFAULT_SIZES);
		CacheRegisterRelcacheCallback(invalidate, 0);
	}
	MemoryContextReset(cache.context);
	cache.schemas = create_table(sizeof(int32), sizeof(Schema), HASH_BLOBS);
	cache.versions = create_table(KEY_SIZE, sizeof(Version), HASH_STRINGS);
	cache.registry = our_table_id("schema_registry");
	cache.level_table = our_table_id(SCHEMA_LEVEL_TABLE);
	cache.valid = true;
}

/* The cache's entry for a row of the registry. */
static Schema *
remember(Datum row)
{
	Schema read = {schema_row_int(row, SCHEMA_ID)};
	Schema *schema = hash_search(cache.schemas, &read.id, HASH_FIND, NULL);

	if (schema != NULL)
		return schema;
	read.format = MemoryContextStrdup(cache.context, schema_row_text(row, SCHEMA_FORMAT));
	read.definition = MemoryContextStrdup(cache.context, schema_row_text(row, SCHEMA_DEFINITION));
	schema = hash_search(cache.schemas, &read.id, HASH_ENTER, NULL);
	*schema = read;
	return schema;
}

/* NULL if there is none and that is allowed. */
static Schema *
schema_of_id(int32 id, bool missing_ok)
{
	Schema *schema = hash_search(cache.schemas, &id, HASH_FIND, NULL);
	Datum row;

	if (schema != NULL)
		return schema;
	if (!missing_ok)
		return remember(schema_get_id(id));
	return schema_find_id(id, &row) ? remember(row) : NULL;
}

/* The caller may hold the writer's schema meanwhile. */
static Schema *
load_version(text *subject, int32 version)
{
	volatile Datum row = 0;

	cache.loading++;
	PG_TRY();
	{
		row = schema_get_version(subject, version);
	}
	PG_CATCH();
	{
		cache.loading--;
		PG_RE_THROW();
	}
	PG_END_TRY();
	cache.loading--;
	return remember(row);
}

/* The schema that the arguments "subject" and "version" name. */
static Schema *
schema_of_arguments(FunctionCallInfo fcinfo, int subject_arg, int version_arg)
{
	text *subject = arg_text(fcinfo, subject_arg, "subject");
	int32 version = PG_ARGISNULL(version_arg) ? 0 : PG_GETARG_INT32(version_arg);
	char key[KEY_SIZE];
	Version *entry;

	if (version < 1 && !PG_ARGISNULL(version_arg))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("argument \"version\" must be at least 1, not %d", version),
		                errhint("Leave it out for the latest version.")));
	snprintf(key, sizeof(key), "%d %s", version, text_to_cstring(subject));
	entry = hash_search(cache.versions, key, HASH_FIND, NULL);
	if (entry == NULL)
	{
		Schema *schema = load_version(subject, version);

		entry = hash_search(cache.versions, key, HASH_ENTER, NULL);
		entry->schema = schema;
	}
	return entry->schema;
}

/* Parse on first use.  The memory joins the cache only if that succeeds. */
static const AvroType *
type_of(Schema *schema)
{
	MemoryContext caller = CurrentMemoryContext;

	if (schema->type != NULL)
		return schema->type;
	if (!schema_format_is_avro(schema->format))
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_SCHEMA_REFUSED),
		                errmsg("the schema with id %d has format \"%s\", not \"avro\"", schema->id, schema->format),
		                errhint("Check the subject, and that the id comes from this registry.")));
	MemoryContextSwitchTo(AllocSetContextCreate(caller, "Avro schema", ALLOCSET_START_SMALL_SIZES));
	schema->type = avro_parse(schema->definition, false);
	MemoryContextSetParent(MemoryContextSwitchTo(caller), cache.context);
	return schema->type;
}

static bool
read_frame(const char *body, int len, int32 *id)
{
	if (len < FRAME_LEN || body[0] != 0)
		return false;
	memcpy(id, body + 1, sizeof(*id));
	*id = (int32) pg_ntoh32(*id);
	return true;
}

/* The most jsonb that a body may become.  A few bytes must not be able to claim all of acemq.max_payload_size. */
static int
max_decoded_size(int len)
{
	int64 limit = Min(acemq_max_payload_size * (int64) 1024, ACEMQ_BODY_SIZE_LIMIT);

	limit = Min(limit, len * (int64) MAX_EXPANSION);
	return (int) Max(limit, acemq_max_body_size * (int64) 1024);
}

static Jsonb *
decode(Schema *writer, Schema *reader, const char *body, int len)
{
	return avro_decode(type_of(writer), type_of(reader), body + FRAME_LEN, len - FRAME_LEN, max_decoded_size(len));
}

/* Raise the error now that a receiver with our settings would get. */
static void
check_readable(Schema *schema, const char *body, int len)
{
	MemoryContext caller = CurrentMemoryContext;

	MemoryContextSwitchTo(AllocSetContextCreate(caller, "Avro check", ALLOCSET_DEFAULT_SIZES));
	(void) decode(schema, schema, body, len);
	MemoryContextDelete(MemoryContextSwitchTo(caller));
}

Datum
acemq_avro_encode(PG_FUNCTION_ARGS)
{
	int max_size = Min(acemq_max_body_size, acemq_max_payload_size) * 1024;
	StringInfoData body;
	Schema *schema;
	int64 decoded_size;

	arg_not_null(fcinfo, 1, "value");
	refresh_cache();
	schema = schema_of_arguments(fcinfo, 0, 2);
	pq_begintypsend(&body);
	pq_sendint8(&body, 0);
	pq_sendint32(&body, schema->id);
	decoded_size = avro_encode(type_of(schema), PG_GETARG_JSONB_P(1), VARHDRSZ + max_size, &body);
	if (decoded_size > max_decoded_size(body.len - VARHDRSZ))
		check_readable(schema, body.data + VARHDRSZ, body.len - VARHDRSZ);
	PG_RETURN_BYTEA_P(pq_endtypsend(&body));
}

Datum
acemq_avro_decode(PG_FUNCTION_ARGS)
{
	bytea *body = arg_text(fcinfo, 0, "body");
	Schema *writer;
	Schema *reader;
	int32 id;

	if (PG_ARGISNULL(1) && !PG_ARGISNULL(2))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"version\" needs a \"subject\""),
		                errhint("Pass the subject of the reader's schema, or leave both out.")));
	if (!read_frame(VARDATA_ANY(body), VARSIZE_ANY_EXHDR(body), &id))
		ereport(ERROR, (errcode(ERRCODE_INVALID_BINARY_REPRESENTATION), errmsg(NO_FRAME),
		                errhint("For unframed Avro, pass '\\x00'::bytea || int4send(id) || body. Avro container files "
		                        "are not supported.")));
	refresh_cache();
	writer = schema_of_id(id, false);
	reader = PG_ARGISNULL(1) ? writer : schema_of_arguments(fcinfo, 1, 2);
	PG_RETURN_JSONB_P(decode(writer, reader, VARDATA_ANY(body), VARSIZE_ANY_EXHDR(body)));
}

Datum
acemq_avro_bundle(PG_FUNCTION_ARGS)
{
	char *definition = text_to_cstring(schema_definition_arg(fcinfo, 0));
	List *others = NIL;
	Datum *elements;
	bool *nulls;
	int count;

	arg_not_null(fcinfo, 1, "others");
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(1), TEXTOID, -1, false, TYPALIGN_INT, &elements, &nulls, &count);
	for (int i = 0; i < count; i++)
	{
		if (nulls[i])
			ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED),
			                errmsg("element %d of argument \"others\" must not be null", i + 1),
			                errhint("Pass the text of one schema file in each element.")));
		others = lappend(others, TextDatumGetCString(elements[i]));
	}
	PG_RETURN_TEXT_P(cstring_to_text(avro_bundle(definition, others)));
}

Jsonb *
schema_avro_payload(const char *body, int len, const char **problem)
{
	MemoryContext caller = CurrentMemoryContext;
	Jsonb *volatile payload = NULL;
	Schema *volatile writer;
	int32 id;

	if (!read_frame(body, len, &id))
	{
		*problem = NO_FRAME;
		return NULL;
	}
	refresh_cache();
	writer = schema_of_id(id, true);
	if (writer == NULL)
	{
		*problem = psprintf("no schema has the id %d", id);
		return NULL;
	}
	PG_TRY();
	{
		payload = decode(writer, writer, body, len);
	}
	PG_CATCH();
	{
		*problem = avro_catch(caller)->message;
	}
	PG_END_TRY();
	return payload;
}
