/*
 * batches.c
 *		Change many rows of the outbox a thousand at a time.
 *
 * May depend on: saved_plan.h, ids.h.
 */
#include "batches.h"

#include "base/ids.h"

#include "miscadmin.h"
#include "utils/snapmgr.h"

#define BATCH_ROWS 1000

static Datum
spi_id_array(void)
{
	int64 *ids = palloc(sizeof(int64) * Max(SPI_processed, 1));
	Datum array;

	for (uint64 i = 0; i < SPI_processed; i++)
		ids[i] = spi_int64(i, 1);
	array = ids_array(ids, (int) SPI_processed);
	pfree(ids);
	return array;
}

static uint64
change_batch(SavedPlan *change, void (*each)(int64 id))
{
	Datum values[] = {spi_id_array()};
	uint64 changed;

	SPI_freetuptable(SPI_tuptable);
	saved_plan_run_fresh(change, values, NULL, false);
	changed = SPI_processed;
	if (each != NULL)
		for (uint64 i = 0; i < changed; i++)
			each(spi_int64(i, 1));
	SPI_freetuptable(SPI_tuptable);
	pfree(DatumGetPointer(values[0]));
	return changed;
}

int64
run_in_batches(SavedPlan *find, Datum *values, const char *nulls, SavedPlan *change, void (*each)(int64 id))
{
	Portal portal;
	int64 changed = 0;

	PushActiveSnapshot(GetLatestSnapshot());
	portal = SPI_cursor_open(NULL, saved_plan(find), values, nulls, true);
	PopActiveSnapshot();
	for (;;)
	{
		CHECK_FOR_INTERRUPTS();
		SPI_cursor_fetch(portal, true, BATCH_ROWS);
		if (SPI_processed == 0)
			break;
		changed += change_batch(change, each);
	}
	SPI_cursor_close(portal);
	return changed;
}
