/*
 * schema_lookup.c
 *		acemq.schema_latest(), schema_by_id() and schema_versions().
 *
 * May depend on: schema_rows.h, sql_args.h.
 */
#include "postgres.h"

#include "db/our_table.h"
#include "db/sql_args.h"
#include "schema_rows.h"

#include "access/table.h"
#include "access/xlog.h"
#include "funcapi.h"
#include "utils/builtins.h"

PG_FUNCTION_INFO_V1(acemq_schema_latest);
PG_FUNCTION_INFO_V1(acemq_schema_by_id);
PG_FUNCTION_INFO_V1(acemq_schema_versions);

/*
 * What a standby does not have may be on its way there, and a consumer must not
 * give up on the message for that.  `standby` is from before the look at the
 * table: it may have been promoted in between.
 */
static void
refuse_on_standby(bool standby, const char *what)
{
	if (standby)
		ereport(ERROR,
		        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE), errmsg("this standby has no schema %s", what),
		         errhint("It may not have arrived here yet: try again later, or ask the primary.")));
}

Datum
acemq_schema_latest(PG_FUNCTION_ARGS)
{
	text *subject = arg_text(fcinfo, 0, "subject");
	bool standby = RecoveryInProgress();
	Datum row;

	if (schema_find_latest(subject, &row))
		PG_RETURN_DATUM(row);
	refuse_on_standby(standby, psprintf("of subject \"%s\"", text_to_cstring(subject)));
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_SCHEMA_NOT_FOUND),
	                errmsg("no schema is registered for subject \"%s\"", text_to_cstring(subject)),
	                errhint("Register one with acemq.schema_register(); subjects are compared byte by byte.")));
}

Datum
acemq_schema_by_id(PG_FUNCTION_ARGS)
{
	bool standby = RecoveryInProgress();
	int32 id;
	Datum row;

	arg_not_null(fcinfo, 0, "id");
	id = PG_GETARG_INT32(0);
	if (schema_find_id(id, &row))
		PG_RETURN_DATUM(row);
	refuse_on_standby(standby, psprintf("with the id %d", id));
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_SCHEMA_NOT_FOUND), errmsg("no schema has the id %d", id),
	                errhint("Ids are those of this database's registry; acemq.schema_import() brings in a schema with "
	                        "the id that it has elsewhere.")));
}

Datum
acemq_schema_versions(PG_FUNCTION_ARGS)
{
	text *subject = arg_text(fcinfo, 0, "subject");
	List *rows;
	ListCell *cell;

	/* First, for its lock keeps the columns what they are. */
	table_close(our_table_open("schema_registry", AccessShareLock), NoLock);
	InitMaterializedSRF(fcinfo, 0);
	rows = schema_find_versions(subject);
	foreach (cell, rows)
		result_add_row(fcinfo, PointerGetDatum(lfirst(cell)));
	return (Datum) 0;
}
