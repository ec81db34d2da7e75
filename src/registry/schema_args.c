/*
 * schema_args.c
 *		The arguments of the schema registry's functions, checked.
 *
 * Limits of names are those of the table's columns, in characters.
 *
 * May depend on: fingerprint.h, sql_args.h.
 */
#include "schema_args.h"

#include "db/sql_args.h"
#include "fingerprint.h"

#include "access/detoast.h"

#define MAX_SUBJECT 255
#define MAX_FORMAT  32

/* What doubles in a dump (a backslash) must still fit into one field of it. */
#define MAX_DEFINITION_MB 16

static void
check_size(FunctionCallInfo fcinfo, int n)
{
	Size size = PG_ARGISNULL(n) ? 0 : toast_raw_datum_size(PG_GETARG_DATUM(n)) - VARHDRSZ;

	if (size > (Size) MAX_DEFINITION_MB * 1024 * 1024)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
		                errmsg("argument \"definition\" has %zu bytes, which is more than the registry keeps", size),
		                errdetail("It keeps up to %d MB.", MAX_DEFINITION_MB),
		                errhint("Register the parts of the schema each by itself.")));
}

SchemaEntry
schema_entry_args(FunctionCallInfo fcinfo, int first)
{
	SchemaEntry entry;

	entry.subject = arg_short_text(fcinfo, first, "subject", MAX_SUBJECT, "Use a shorter name.");
	entry.format = arg_short_text(fcinfo, first + 1, "format", MAX_FORMAT, "Use a shorter name.");
	check_size(fcinfo, first + 2);
	entry.definition = arg_filled_text(fcinfo, first + 2, "definition");
	entry.fingerprint = fingerprint_of(entry.definition, "definition");
	return entry;
}
