/*
 * doctor.c
 *		acemq.doctor(): is all well with this database's relay, in words.
 *
 * May depend on: as_owner.h, saved_plan.h, identity.h, shmem.h, store_table.h.
 */
#include "doctor.h"

#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/store_table.h"
#include "outbox/identity.h"
#include "shared/shmem.h"

#include "funcapi.h"

PG_FUNCTION_INFO_V1(acemq_doctor);

/* A check by a statement that returns what is wrong, or NULL. */
typedef struct TableCheck
{
	const char *name;
	const char *when_ok;
	const char *hint;
	SavedPlan statement;
} TableCheck;

#define HELD_FOR "interval '5 minutes'"

static TableCheck table_checks[] = {
    {"versions",
     "library and extension are both " ACEMQ_VERSION,
     "Run ALTER EXTENSION acemq UPDATE, or restart the server if its files are newer than the library it runs.",
     {"SELECT 'the extension is ' || extversion || ', the library " ACEMQ_VERSION "' FROM pg_extension"
      " WHERE extname = 'acemq' AND extversion <> '" ACEMQ_VERSION "'"}},
    {"old snapshots",
     "no session or replication slot holds vacuum back",
     "End that transaction: dead rows of the outbox cannot be removed, and reading it gets slower.",
     {"SELECT string_agg(held, '; ') FROM ("
      "SELECT format('process %s (%s) has been in a transaction since %s', pid, backend_type, xact_start) AS held"
      " FROM pg_stat_activity WHERE (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL) AND pid <> pg_backend_pid()"
      " AND datname = current_database() AND NOT pg_is_in_recovery() AND xact_start < clock_timestamp() - " HELD_FOR
      " AND COALESCE(leader_pid, pid) NOT IN (SELECT pid FROM pg_stat_progress_vacuum)"
      " UNION ALL SELECT format('replication slot %I is %s transactions behind', slot_name, age(xmin))"
      " FROM pg_replication_slots WHERE age(xmin) > 1000000) AS holders"}},
    {"prepared transactions",
     "none is older than five minutes",
     "Commit or roll it back: until then its messages wait, and it holds vacuum back.",
     {"SELECT string_agg(format('%L, prepared %s', gid, prepared), '; ') FROM pg_prepared_xacts"
      " WHERE database = current_database() AND prepared < clock_timestamp() - " HELD_FOR}},
    {"locks",
     "nobody holds a lock that keeps the worker out, or waits for one",
     "The worker does not wait for locks, it skips its turn: end that transaction, or the one that it waits for; "
     "pg_terminate_backend() ends a process.",
     {"SELECT string_agg(CASE WHEN granted THEN format('process %s holds %s', pid, mode)"
      " ELSE format('process %s waits for %s behind process %s', pid, mode, array_to_string(pg_blocking_pids(pid), ', "
      "'))"
      " END, '; ') FROM pg_locks"
      " WHERE locktype = 'relation' AND relation = 'acemq.outbox'::regclass"
      " AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
      " AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')"}},
    {"permanent tables",
     "no table of ours is unlogged",
     "Run ALTER TABLE ... SET LOGGED: an unlogged table is empty after a crash.",
     {"SELECT string_agg(oid::regclass::text, ', ') FROM pg_class WHERE relkind IN ('r', 'p')"
      " AND relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'acemq') AND relpersistence <> 'p'"}},
    /* One FOR ALL TABLES takes it along in any case; where that does harm the subscriber's doctor says so. */
    {"publication",
     "the outbox is in no publication",
     "A subscriber that has the extension would send every message again: leave acemq.outbox out, or set acemq.relay = "
     "off there.",
     {"SELECT string_agg(format('the outbox is in publication %I', pubname), '; ') FROM pg_publication p"
      " WHERE EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid AND prrelid = 'acemq.outbox'::regclass)"
      " OR EXISTS (SELECT FROM pg_publication_namespace WHERE pnpubid = p.oid AND pnnspid = 'acemq'::regnamespace)"}},
    {"subscription",
     "the outbox is filled by no subscription",
     "These messages are sent by the publisher too: take acemq.outbox out of its publication, or set acemq.relay = off "
     "here.",
     {"SELECT string_agg(format('the outbox is filled by subscription %I', s.subname), '; ')"
      " FROM pg_subscription_rel r JOIN pg_subscription s ON s.oid = r.srsubid"
      " WHERE r.srrelid = 'acemq.outbox'::regclass AND current_setting('acemq.relay')::boolean"}}};

static void
check_identity(ReturnSetInfo *report)
{
	Identity identity = identity_read();

	doctor_report(report, "identity", !identity.fenced,
	              identity.fenced ? "fenced: this is a copy of another database, or a dump was loaded here"
	                              : "this database may relay",
	              "Call acemq.relay_resume() if it may send messages; leave it alone if the original still does.");
	doctor_report(report, "not paused", !identity.paused,
	              identity.paused ? "relaying is paused" : "relaying is not paused", "Call acemq.relay_resume().");
}

/* How often the worker had to stay away so far says what a lock that is gone by now has cost. */
static const char *
ok_text(const TableCheck *check)
{
	AcemqSlot *slot = acemq_my_slot();
	uint64 skipped = slot ? pg_atomic_read_u64(&slot->relay.skipped_turns) : 0;

	if (strcmp(check->name, "locks") != 0 || skipped == 0)
		return check->when_ok;
	return psprintf("%s; turns skipped so far: %llu", check->when_ok, (unsigned long long) skipped);
}

/* Checks of the catalogs and of the tables. */
static void
check_tables(ReturnSetInfo *report)
{
	check_identity(report);
	for (int i = 0; i < lengthof(table_checks); i++)
	{
		TableCheck *check = &table_checks[i];
		char *problem;

		saved_plan_run_fresh(&check->statement, NULL, NULL, true);
		problem = SPI_processed > 0 ? spi_text(0, 1) : NULL;
		SPI_freetuptable(SPI_tuptable);
		doctor_report(report, check->name, problem == NULL, problem ? problem : ok_text(check), check->hint);
	}
}

Datum
acemq_doctor(PG_FUNCTION_ARGS)
{
	ReturnSetInfo *report = (ReturnSetInfo *) fcinfo->resultinfo;
	AsOwner save;

	InitMaterializedSRF(fcinfo, 0);

	doctor_check_processes(report);
	/* The outbox may be locked, which is what some come to ask about. */
	store_table_as_owner(&store_identity, AccessShareLock, &save);
	SPI_connect();
	doctor_check_settings(report);
	check_tables(report);
	SPI_finish();
	as_owner_end(&save);
	doctor_check_relay(report);
	doctor_check_scheduler(report);
	doctor_check_receiving(report);
	return (Datum) 0;
}
