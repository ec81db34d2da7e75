/*
 * identity.c
 *		acemq.relay_pause() and acemq.relay_resume(), and the table they write.
 *
 * Both are ordinary transactional writes, so they survive a restart and a
 * rollback takes them back; the worker is woken at commit to read the table.
 *
 * May depend on: as_owner.h, restored.h, saved_plan.h, shmem.h, store_table.h, wake.h.
 */
#include "identity.h"

#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/store_table.h"
#include "restored.h"
#include "shmem/shmem.h"
#include "shmem/wake.h"

#include "access/xlog.h"
#include "catalog/pg_type.h"
#include "commands/trigger.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/rel.h"
#include "utils/rls.h"

PG_FUNCTION_INFO_V1(acemq_identity_fenced);
PG_FUNCTION_INFO_V1(acemq_relay_pause);
PG_FUNCTION_INFO_V1(acemq_relay_resume);
PG_FUNCTION_INFO_V1(acemq_identity_insert);
PG_FUNCTION_INFO_V1(acemq_identity_truncate);

#define RESTORED_WAIT_MS 30000

#define IS_OURS "(system_identifier = $1 AND database = $2)"

static SavedPlan read_rows = {"SELECT COALESCE(bool_and(" IS_OURS "), false) AS ours_only,"
                              " COALESCE(bool_or(paused) FILTER (WHERE " IS_OURS
                              "), false) AS paused FROM acemq.identity",
                              2,
                              {INT8OID, OIDOID}};

static SavedPlan set_paused = {"UPDATE acemq.identity SET paused = $3 WHERE " IS_OURS, 3, {INT8OID, OIDOID, BOOLOID}};

static SavedPlan add_row = {"INSERT INTO acemq.identity (system_identifier, database, paused) VALUES ($1, $2, $3)",
                            3,
                            {INT8OID, OIDOID, BOOLOID}};

static SavedPlan pause_too = {
    "UPDATE acemq.identity SET paused = paused OR $3 WHERE " IS_OURS, 3, {INT8OID, OIDOID, BOOLOID}};

static SavedPlan add_mark = {
    "INSERT INTO acemq.identity (system_identifier, database) VALUES (0, 0) ON CONFLICT DO NOTHING"};

static SavedPlan remove_foreign = {"DELETE FROM acemq.identity WHERE NOT " IS_OURS, 2, {INT8OID, OIDOID}};

/* Logical replication copies rows, but not the sequence. */
static SavedPlan advance_sequence = {"SELECT setval('acemq.outbox_id_seq', max(id)) FROM acemq.outbox"
                                     " HAVING max(id) > (SELECT last_value - (NOT is_called)::int"
                                     " FROM acemq.outbox_id_seq)",
                                     0,
                                     {0}};

/* The same two values as pg_control_system() and pg_database show. */
static void
own_identity(Datum *values)
{
	values[0] = Int64GetDatum((int64) GetSystemIdentifier());
	values[1] = ObjectIdGetDatum(MyDatabaseId);
}

Identity
identity_read(void)
{
	Identity identity;
	Datum values[2];
	AsOwner save;
	/* Before the table, which has the fence by the time that this is false. */
	bool is_restored = restored_is_pending();

	store_table_as_owner(&store_identity, AccessShareLock, &save);
	SPI_connect();
	own_identity(values);
	saved_plan_run_fresh(&read_rows, values, NULL, true);
	identity.fenced = is_restored || !spi_bool(0, 1);
	identity.paused = spi_bool(0, 2);
	SPI_finish();
	as_owner_end(&save);
	return identity;
}

Datum
acemq_identity_fenced(PG_FUNCTION_ARGS)
{
	PG_RETURN_BOOL(identity_read().fenced);
}

void
identity_mark_copy(void)
{
	(void) store_table_write(&store_identity, &add_mark, NULL);
}

static void
write_identity(bool paused)
{
	Datum values[3];
	AsOwner save;

	own_identity(values);
	values[2] = BoolGetDatum(paused);

	store_table_as_owner(&store_identity, RowExclusiveLock, &save);
	saved_plan_in_index_order();
	SPI_connect();
	if (!paused)
	{
		/* First, because a trigger on the delete adds the messages of unfinished sagas. */
		saved_plan_run_fresh(&advance_sequence, NULL, NULL, false);
		saved_plan_run_fresh(&remove_foreign, values, NULL, false);
	}
	if (saved_plan_run_fresh(&set_paused, values, NULL, false) == SPI_OK_UPDATE && SPI_processed == 0)
		saved_plan_run_fresh(&add_row, values, NULL, false);
	SPI_finish();
	as_owner_end(&save);
	ask_worker_at_commit();
	wake_launcher_at_commit(); /* a fenced copy has no worker */
}

/* The other switch, of which the caller may know nothing. */
static bool
worker_is_off(void)
{
	AcemqSlot *slot = acemq_my_slot();
	uint32 settings = slot && slot->worker_pid != 0 ? pg_atomic_read_u32(&slot->worker_settings) : 0;

	return (settings & ACEMQ_WORKER_READ_SETTINGS) != 0 && (settings & ACEMQ_WORKER_RELAY_ON) == 0;
}

/* A copy stays fenced when it is paused: only resuming says that this one may send. */
Datum
acemq_relay_pause(PG_FUNCTION_ARGS)
{
	write_identity(true);
	PG_RETURN_VOID();
}

/* Right after the start of a restored server, the worker would fence the database again. */
static void
await_restored_fence(void)
{
	for (int waited_ms = 0; restored_is_pending() && !RecoveryInProgress(); waited_ms += 10)
	{
		if (waited_ms >= RESTORED_WAIT_MS)
			ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
			                errmsg("no worker has served this database since the server was restored"),
			                errhint("See acemq.doctor() for the reason, and then call acemq.relay_resume() again.")));
		CHECK_FOR_INTERRUPTS();
		pg_usleep(10000);
	}
}

Datum
acemq_relay_resume(PG_FUNCTION_ARGS)
{
	await_restored_fence();
	write_identity(false);
	if (worker_is_off())
		ereport(NOTICE, (errmsg("relaying stays off here: acemq.relay is off in the worker of this database"),
		                 errhint("Turn acemq.relay on; if that is a setting of the database, call "
		                         "acemq.worker_restart() afterwards.")));
	PG_RETURN_VOID();
}

/*
 * Before a row is inserted.  A dump that is restored into the database it was
 * taken from brings a row that is there already: that is no error, and all it
 * can say is that relaying was paused.  It fences the database if CREATE EXTENSION
 * has not, because the dump has only data.  Restores turn row_security off.
 */
Datum
acemq_identity_insert(PG_FUNCTION_ARGS)
{
	TriggerData *trigger = (TriggerData *) fcinfo->context;
	HeapTuple row;
	Datum values[3];
	bool isnull;
	uint64 there;

	if (!CALLED_AS_TRIGGER(fcinfo) || !TRIGGER_FIRED_BEFORE(trigger->tg_event) ||
	    !TRIGGER_FIRED_FOR_ROW(trigger->tg_event))
		ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
		                errmsg("function \"%s\" can only be called as a trigger before insert", "_identity_insert")));
	if (!store_table_is_ours(trigger->tg_relation, &store_identity))
		store_table_refuse(&store_identity);
	row = trigger->tg_trigtuple;
	for (int i = 0; i < lengthof(values); i++)
	{
		values[i] = heap_getattr(row, i + 1, RelationGetDescr(trigger->tg_relation), &isnull);
		if (isnull)
			return PointerGetDatum(row);
	}

	there = store_table_write(&store_identity, &pause_too, values);
	if (there > 0 && !row_security && DatumGetObjectId(values[1]) == MyDatabaseId)
		identity_mark_copy();
	return PointerGetDatum(there > 0 ? NULL : row);
}

/* Before and after TRUNCATE.  Where triggers are disabled the table stays empty, which fences the database. */
Datum
acemq_identity_truncate(PG_FUNCTION_ARGS)
{
	static Identity before = {.fenced = true};
	Datum values[3];
	AsOwner save;

	if (!CALLED_AS_TRIGGER(fcinfo))
		elog(ERROR, "function was not called by the trigger manager");
	store_table_as_owner(&store_identity, RowExclusiveLock, &save);
	SPI_connect();
	if (TRIGGER_FIRED_BEFORE(((TriggerData *) fcinfo->context)->tg_event))
		before = identity_read();
	else
	{
		own_identity(values);
		values[2] = BoolGetDatum(before.paused);
		saved_plan_run_fresh(&add_row, values, NULL, false);
		if (before.fenced)
			identity_mark_copy();
	}
	SPI_finish();
	as_owner_end(&save);
	return PointerGetDatum(NULL);
}
