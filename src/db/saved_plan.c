/*
 * saved_plan.c
 *		Statements that a backend prepares once and keeps.
 *
 * May depend on: as_owner.h.
 */
#include "saved_plan.h"

#include "utils/guc.h"
#include "utils/snapmgr.h"

SPIPlanPtr
saved_plan(SavedPlan *statement)
{
	SPIPlanPtr plan;

	if (statement->plan != NULL)
		return statement->plan;

	plan = SPI_prepare(statement->sql, statement->nargs, statement->argtypes);
	if (plan == NULL)
		elog(ERROR, "could not prepare \"%s\": %s", statement->sql, SPI_result_code_string(SPI_result));
	SPI_keepplan(plan);
	statement->plan = plan;
	return plan;
}

void
saved_plan_in_index_order(void)
{
	static const char *const off[] = {"enable_sort", "enable_seqscan", "enable_bitmapscan", "jit"};

	for (int i = 0; i < lengthof(off); i++)
		(void) set_config_option(off[i], "off", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

static int
checked(SavedPlan *statement, int result)
{
	if (result < 0)
		elog(ERROR, "could not run \"%s\": %s", statement->sql, SPI_result_code_string(result));
	return result;
}

uint64
saved_plan_run(SavedPlan *statement, Datum *values, const char *nulls)
{
	(void) checked(statement, SPI_execute_plan(saved_plan(statement), values, nulls, false, 0));
	return SPI_processed;
}

uint64
saved_plan_select(SavedPlan *statement, Datum *values, const char *nulls)
{
	(void) checked(statement, SPI_execute_plan(saved_plan(statement), values, nulls, true, 0));
	return SPI_processed;
}

int
saved_plan_run_fresh(SavedPlan *statement, Datum *values, const char *nulls, bool read_only)
{
	SPIPlanPtr plan = saved_plan(statement);

	return checked(statement,
	               SPI_execute_snapshot(plan, values, nulls, GetLatestSnapshot(), InvalidSnapshot, read_only, true, 0));
}

void
saved_plan_change_row(SavedPlan *statement, Datum *values, const char *nulls)
{
	(void) saved_plan_run_fresh(statement, values, nulls, false);
	if (SPI_processed != 1)
		ereport(ERROR, (errcode(ERRCODE_TRIGGERED_DATA_CHANGE_VIOLATION),
		                errmsg("a trigger on table acemq.outbox has kept a message from being changed or removed"),
		                errhint("Look at what has been put on table acemq.outbox.")));
}

Datum
spi_value(uint64 row, int column, bool *isnull)
{
	return SPI_getbinval(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, column, isnull);
}

int64
spi_int64(uint64 row, int column)
{
	bool isnull;

	return DatumGetInt64(spi_value(row, column, &isnull));
}

bool
spi_bool(uint64 row, int column)
{
	bool isnull;

	return DatumGetBool(spi_value(row, column, &isnull));
}

char *
spi_text(uint64 row, int column)
{
	return SPI_getvalue(SPI_tuptable->vals[row], SPI_tuptable->tupdesc, column);
}
