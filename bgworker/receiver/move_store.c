/*
 * move_store.c
 *		move_store.h for the worker.
 */
#include "host/move_store.h"

#include "consumer/consumer_table.h"
#include "process/db.h"

#include "catalog/pg_type.h"

typedef struct Call
{
	Datum arguments[3];
	bool result;
} Call;

/* For db_run(). */
static void
call_move(void *arg)
{
	static SavedPlan select = {"SELECT acemq._consumer_move($1, $2, $3)", 3, {UUIDOID, INT8OID, BOOLOID}};
	Call *call = arg;
	AsOwner save;

	consumer_table_as_owner(&save);
	(void) saved_plan_run(&select, call->arguments, NULL);
	call->result = spi_bool(0, 1);
	as_owner_end(&save);
}

bool
move_store_advance(const ConsumerSpec *definition, bool finish)
{
	static DbResult previous = DB_DONE;
	Call call = {{PointerGetDatum(&definition->id), Int64GetDatum(definition->generation), BoolGetDatum(finish)}};
	DbResult result = db_run(call_move, &call, "moving a consumer to another queue");

	if (result == DB_FAILED && previous != DB_FAILED)
		ereport(LOG, (errmsg("acemq: could not move consumer \"%s\": %s", definition->name, db_failure()),
		              errhint("It goes on reading its old queue until this is fixed.")));
	previous = result;
	return result == DB_DONE && call.result;
}
