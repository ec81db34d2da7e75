/*
 * schema_rows.h
 *		Looking for rows of acemq.schema_registry.
 *
 * May depend on: acemq.h.
 */
#ifndef ACEMQ_SCHEMA_ROWS_H
#define ACEMQ_SCHEMA_ROWS_H

#include "base/acemq.h"

#include "access/attnum.h"
#include "fmgr.h"
#include "nodes/pg_list.h"

/* Columns, by attribute number. */
enum
{
	SCHEMA_ID = 1,
	SCHEMA_SUBJECT,
	SCHEMA_VERSION,
	SCHEMA_FORMAT,
	SCHEMA_DEFINITION,
	SCHEMA_FINGERPRINT,
	SCHEMA_REGISTERED_AT
};

/* What somebody wants registered. */
typedef struct SchemaEntry
{
	text *subject;
	text *format;
	text *definition;
	text *fingerprint;
} SchemaEntry;

#define SCHEMA_MAX_SUBJECT 255
#define FINGERPRINT_LEN    64

#define schema_format_is_avro(format) (pg_strcasecmp(format, "avro") == 0)

/* Argument n, within the registry's limits. */
extern text *schema_subject_arg(FunctionCallInfo fcinfo, int n);
extern text *schema_definition_arg(FunctionCallInfo fcinfo, int n);

/*
 * SHA-256 of the text's bytes in UTF-8, lower-case hexadecimal: FINGERPRINT_LEN
 * characters.  Nothing is normalised, so a blank more is another definition.
 * Errors as in utf8.h, naming `argument`.
 */
extern text *fingerprint_of(const text *definition, const char *argument);

/*
 * A look sees what is committed at this moment, and what this transaction has
 * done, at every isolation level: a row never changes, so an old snapshot could
 * only turn one that is there into one that is missing.  It takes no lock that
 * anybody waits for, and needs no right: who may look is decided by EXECUTE.
 *
 * Each returns false if there is no such row; *row is a value of the type
 * acemq.schema_registry, in the current memory context.
 */
extern bool schema_find_id(int32 id, Datum *row);
extern bool schema_find_latest(text *subject, Datum *row);
extern bool schema_find_entry(const SchemaEntry *entry, Datum *row);

/* These raise AQ001 instead, or 55000 on a standby.  Version 0 is the latest. */
extern Datum schema_get_id(int32 id);
extern Datum schema_get_version(text *subject, int32 version);

/* Has the registry any schema of the format avro? */
extern bool schema_any_is_avro(void);

/* The highest there is; 0 if there is none. */
extern int32 schema_max_id(void);
extern int32 schema_max_version(text *subject);

/* The last 20 rows of a subject, the latest first. */
extern List *schema_find_recent(text *subject);

/* Fields of a row. */
extern int32 schema_row_int(Datum row, AttrNumber column);
extern char *schema_row_text(Datum row, AttrNumber column);

#endif /* ACEMQ_SCHEMA_ROWS_H */
