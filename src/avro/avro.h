/*
 * avro.h
 *		Avro's binary encoding, to and from jsonb.
 *
 * The codec reads no table and holds nothing but memory, so its errors can be
 * caught without a subtransaction: see avro_catch().
 */
#ifndef ACEMQ_AVRO_H
#define ACEMQ_AVRO_H

#include "base/acemq.h"
#include "base/compat.h"

#include "lib/stringinfo.h"
#include "nodes/pg_list.h"
#include "utils/jsonb.h"

typedef struct AvroType AvroType;

/* What happens to a value of a scalar or a branch. */
typedef enum AvroHarm
{
	AVRO_HARM_OTHER, /* only the problem's text says */
	AVRO_ROUNDED_TO_DOUBLE,
	AVRO_ROUNDED_TO_FLOAT,
	AVRO_UNREADABLE
} AvroHarm;

typedef struct AvroProblem
{
	const char *path;
	const char *text;
	AvroHarm harm;
	const AvroType *writer; /* these two may be NULL */
	const AvroType *reader;
} AvroProblem;

/*
 * Parse a schema into the current memory context, or raise AQ009.  Only `strict` checks
 * the spelling of names and the defaults: many writers do not, and their data is readable.
 */
extern const AvroType *avro_parse(const char *definition, bool strict);

/* A definition in a form for comparing; NULL if it is not JSON. */
extern Jsonb *avro_definition_json(const char *definition);

/*
 * The definition with the named types that it takes from `others`, a list of definitions,
 * written into it.  Raises AQ009 if a type is missing, or is defined in two different ways.
 */
extern char *avro_bundle(const char *definition, List *others);

/*
 * Append the value to `out`.  Raises 22023 if it does not fit the type, and 54000 past a limit.
 * Returns a `max_size` with which avro_decode() is sure to read it; far less usually suffices.
 */
extern int64 avro_encode(const AvroType *type, Jsonb *value, int max_size, StringInfo out);

/* Raises 22P03 for damaged data, AQ009 if `reader` cannot hold the value, and 54000 past a limit. */
extern Jsonb *avro_decode(const AvroType *writer, const AvroType *reader, const char *data, int len, int max_size);

/* Why `reader` would not get every value that `writer` can write: a list of AvroProblem. */
extern List *avro_problems(const AvroType *writer, const AvroType *reader);

/*
 * The problems that add a risk to the `accepted` ones.  Both lists must come from comparisons with the
 * same parsed schema, as the writer of both or as the reader of both.
 */
extern List *avro_added_problems(List *problems, List *accepted);

/*
 * For PG_CATCH(): switch to `context` and return the error if the input caused it, else
 * throw it again.  Its column_name is the path, if it has one.
 */
extern ErrorData *avro_catch(MemoryContext context);

#endif /* ACEMQ_AVRO_H */
