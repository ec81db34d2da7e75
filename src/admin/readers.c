/*
 * readers.c
 *		What status, metrics and doctor() cannot read in SQL.  See sql/extension/relay/status.sql.
 *
 * The readers report facts and draw no conclusions.  A value that is unknown,
 * an empty text and a time of zero have no key, so SQL sees them as NULL.
 */
#include "readers.h"

#include "base/json_text.h"
#include "base/server_text.h"
#include "config/broker_url.h"
#include "config/guc.h"
#include "db/saved_plan.h"
#include "db/store_table.h"
#include "fence/identity.h"
#include "shmem/competitors.h"
#include "shmem/shmem.h"
#include "stats/consumer_json.h"
#include "trace/span_buffer.h"

#include "access/table.h"
#include "catalog/namespace.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "storage/bufmgr.h"
#include "storage/lmgr.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"
#include "utils/timestamp.h"
#include "utils/tuplestore.h"

PG_FUNCTION_INFO_V1(acemq_read_relay);
PG_FUNCTION_INFO_V1(acemq_read_counters);
PG_FUNCTION_INFO_V1(acemq_read_setup);
PG_FUNCTION_INFO_V1(acemq_setting);
PG_FUNCTION_INFO_V1(acemq_url_problem);
PG_FUNCTION_INFO_V1(acemq_find);

/* Commit and settle may be counted in either order, so a gauge can be below zero for a moment. */
static int64
load(pg_atomic_uint64 *number)
{
	int64 value = (int64) pg_atomic_read_u64(number);

	return Max(value, 0);
}

static StringInfo
begin_document(void)
{
	StringInfo json = makeStringInfo();

	put(json, NULL, "{");
	return json;
}

static Datum
end_document(StringInfo json)
{
	appendStringInfoChar(json, '}');
	return DirectFunctionCall1(jsonb_in, CStringGetDatum(json->data));
}

static void
put_backlog(StringInfo json, AcemqSlot *slot)
{
	static const int percentiles[] = {50, 95, 99};
	TimestampTz oldest = load(&slot->backlog.oldest);
	TimestampTz now = GetCurrentTimestamp();
	Datum age = DirectFunctionCall2(timestamp_mi, TimestampTzGetDatum(Max(now, oldest)), TimestampTzGetDatum(oldest));

	put_int(json, "added", load(&slot->backlog.added));
	put_int(json, "pending", load(&slot->backlog.pending));
	put_bool(json, "pending_approximate", pg_atomic_read_u32(&slot->backlog.pending_approximate) != 0);
	put_int(json, "retired", load(&slot->backlog.retired));
	put_time(json, "oldest", oldest);
	if (pg_atomic_read_u32(&slot->relay.knows_due) || (pg_atomic_read_u32(&slot->wake) & ACEMQ_WAKE_ROWS))
		put_time(json, "stalled_at", load(&slot->relay.stalled_at));
	if (oldest != 0)
		put_text(json, "oldest_age", DatumGetCString(DirectFunctionCall1(interval_out, age)));
	put_int(json, "outbox_purged", load(&slot->housekeeping.outbox_purged));
	put_int(json, "claims_purged", load(&slot->housekeeping.claims_purged));
	for (int i = 0; i < lengthof(percentiles); i++)
	{
		double lag = acemq_slot_lag_quantile(slot, percentiles[i] / 100.0);

		if (lag >= 0)
			put(json, psprintf("lag_p%d", percentiles[i]), psprintf("%.17g", lag));
	}
}

static void
put_relay(StringInfo json, AcemqRelayStats *relay)
{
	static const char *const problems[] = {[ACEMQ_CONNECT_FINE] = "",
	                                       [ACEMQ_CONNECT_UNREACHABLE] = "unreachable",
	                                       [ACEMQ_CONNECT_LOGIN_REFUSED] = "login refused",
	                                       [ACEMQ_CONNECT_MISCONFIGURED] = "misconfigured"};

	put_int(json, "in_flight", load(&relay->in_flight));
	put_int(json, "overtaken", load(&relay->overtaken));
	put_time(json, "held_since", load(&relay->held_since));
	put_time(json, "shut_out_since", load(&relay->shut_out_since));
	put_time(json, "unconfirmed_since", load(&relay->unconfirmed_since));
	put_text(json, "connect_problem", problems[pg_atomic_read_u32(&relay->connect_problem)]);
}

static void
put_scheduler(StringInfo json, AcemqSchedulerStats *scheduler, bool has_worker)
{
	AcemqSchedulerState state = has_worker ? pg_atomic_read_u32(&scheduler->scheduler_state) : ACEMQ_SCHEDULER_OFF;

	put_text(json, "scheduler", acemq_scheduler_state_name(state));
	put_time(json, "scheduler_since", load(&scheduler->scheduler_since));
	put_int(json, "ladder_problems", pg_atomic_read_u32(&scheduler->ladder_problems));
	put_time(json, "ladder_seen_at", load(&scheduler->ladder_seen_at));
}

static void
put_texts(StringInfo json, SlotTexts texts)
{
	put_text(json, "broker", texts.broker);
	put_text(json, "last_error", texts.last_error);
	put_time(json, "last_error_at", texts.last_error_at);
	put_text(json, "row_error", texts.row_error);
	put_time(json, "row_error_at", texts.row_error_at);
	put_text(json, "connection_error", texts.connection_error);
	put_time(json, "connection_error_at", texts.connection_error_at);
	put_text(json, "held_by", texts.held_by);
	put_text(json, "scheduler_problem", texts.scheduler_problem);
	for (int chore = 0; chore < CHORES; chore++)
		put_text(json, chore_facts[chore], texts.chore_errors[chore]);
}

static void
put_spans(StringInfo json, SpanStats stats)
{
	put_int(json, "exporter_pid", stats.exporter_pid);
	put_text(json, "export_error", server_text(stats.error));
	put_int(json, "spans_exported", stats.exported);
	put_int(json, "spans_dropped", stats.dropped);
	put_time(json, "spans_dropped_at", stats.dropped_at);
}

Datum
read_relay(void)
{
	StringInfo json = begin_document();
	AcemqSlot *slot = acemq_my_slot();
	pid_t worker = slot != NULL ? slot->worker_pid : 0;

	put_text(json, "state", acemq_state_name(acemq_my_state()));
	if (acemq_shared == NULL)
		put_text(json, "last_error", "the library is not in shared_preload_libraries");
	if (spans_are_exported())
		put_spans(json, span_buffer_stats());
	if (slot == NULL)
		return end_document(json);

	put_time(json, "since", load(&slot->state_since));
	if (worker != 0)
		put_int(json, "worker_pid", worker);
	put_time(json, "worker_since", slot->worker_started_at);
	put_int(json, "handlers", pg_atomic_read_u32(&slot->consumers.handlers));
	put_int(json, "blocked_us", acemq_slot_blocked_us(slot));
	for (const SlotCounter *counter = slot_counters; counter->name != NULL; counter++)
		put_int(json, counter->name, load(slot_counter(slot, counter)));
	put_backlog(json, slot);
	put_relay(json, &slot->relay);
	put_scheduler(json, &slot->scheduler, worker != 0);
	put_texts(json, slot_texts(slot));
	return end_document(json);
}

Datum
acemq_read_relay(PG_FUNCTION_ARGS)
{
	return read_relay();
}

static void
put_targets(StringInfo json, AcemqTargets *table)
{
	uint32 count = pg_atomic_read_u32(&table->ntargets);

	pg_read_barrier(); /* see target_of() */
	put(json, "targets", "[");
	for (uint32 i = 0; i < count || i == ACEMQ_TARGET_OTHER; i++)
	{
		AcemqTarget *target = &table->targets[i];

		put(json, NULL, "{");
		put_text(json, "exchange", i < count ? server_text(target->exchange) : "(other)");
		put_text(json, "routing_key", i < count ? server_text(target->routing_key) : "(other)");
		put_int(json, "published", load(&target->published));
		put_int(json, "failed", load(&target->failed));
		put_int(json, "lag_us", load(&target->lag_us));
		put_int(json, "publish_us", load(&target->publish_us));
		for (int failure = 0; failure < PUBLISH_FAILURES; failure++)
		{
			const char *name = publish_failure_names[failure];

			put_int(json, psprintf("publish_%s", name), load(&target->unconfirmed[failure]));
			put_int(json, psprintf("publish_%s_us", name), load(&target->unconfirmed_us[failure]));
		}
		appendStringInfoChar(json, '}');
	}
	appendStringInfoChar(json, ']');
}

static void
put_series(StringInfo json, SeriesTable *table)
{
	static const char *const kinds[] = {[SERIES_REQUEST] = "request",
	                                    [SERIES_REPLAY] = "replay",
	                                    [SERIES_PIPELINE] = "pipeline",
	                                    [SERIES_SAGA] = "saga"};

	put(json, "series", "[");
	for (uint32 i = 0; i < series_count(table); i++)
	{
		Series *series = &table->entries[i];
		int64 buckets[DURATION_BUCKETS];

		put(json, NULL, "{");
		put_text(json, "kind", kinds[series->key.kind]);
		put_text(json, "outcome", series->key.outcome);
		put_text(json, "label1", series->key.labels[0]);
		put_text(json, "label2", series->key.labels[1]);
		put_int(json, "events", load(&series->events));
		put_int(json, "duration_us", load(&series->duration_us));
		for (int bucket = 0; bucket < DURATION_BUCKETS; bucket++)
			buckets[bucket] = load(&series->buckets[bucket]);
		if (series->key.kind == SERIES_REQUEST)
			put_histogram(json, buckets);
		appendStringInfoChar(json, '}');
	}
	appendStringInfoChar(json, ']');
}

Datum
acemq_read_counters(PG_FUNCTION_ARGS)
{
	StringInfo json = begin_document();
	AcemqSlot *slot = acemq_my_slot();
	int count;
	ConsumerStats *consumers = consumer_stats_copy(&count);

	if (slot == NULL)
		return end_document(json);
	put_targets(json, &slot->by_target);
	put_series(json, &slot->series);
	put(json, "consumers", "[");
	for (int i = 0; i < count; i++)
		put_consumer(json, &consumers[i], "");
	appendStringInfoChar(json, ']');
	return end_document(json);
}

static void
put_launcher(StringInfo json)
{
	int served_elsewhere = 0;

	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	for (AcemqSlot *slot = acemq_shared->slots; slot < acemq_shared->slots + acemq_shared->nslots; slot++)
		if (OidIsValid(slot->database) && slot->database != MyDatabaseId && slot->finding == ACEMQ_FOUND_SERVED)
			served_elsewhere++;
	LWLockRelease(acemq_shared->lock);
	put_int(json, "served_elsewhere", served_elsewhere);
	put_int(json, "max_databases", acemq_max_databases);
	put_int(json, "launcher_pid", acemq_shared->launcher_pid);
	put_bool(json, "slots_exhausted", acemq_shared->slots_exhausted);
}

/* The worker's settings if it has read them, else this session's. */
static void
put_settings(StringInfo json, AcemqSlot *slot)
{
	uint32 settings = slot != NULL && slot->worker_pid != 0 ? pg_atomic_read_u32(&slot->worker_settings) : 0;
	bool of_worker = (settings & ACEMQ_WORKER_READ_SETTINGS) != 0;
	bool relay_on = of_worker ? (settings & ACEMQ_WORKER_RELAY_ON) != 0 : acemq_relay;

	put_bool(json, "settings_of_worker", of_worker);
	put_bool(json, "has_url", of_worker ? (settings & ACEMQ_WORKER_HAS_URL) != 0 : acemq_url && acemq_url[0] != '\0');
	put_bool(json, "url_differs", of_worker && pg_atomic_read_u32(&slot->worker_url_hash) != acemq_url_hash());
	put_bool(json, "relay_on", relay_on);
	put_bool(json, "relay_differs", relay_on != acemq_relay);
}

static void
put_competitors(StringInfo json)
{
	List *competitors = competitors_find();
	ListCell *cell;

	put(json, "competitors", "[");
	foreach (cell, competitors)
	{
		const Competitor *competitor = lfirst(cell);

		put(json, NULL, "{");
		put_text(json, "database", server_text(competitor->database));
		put_text(json, "queue", competitor->queue);
		appendStringInfoChar(json, '}');
	}
	appendStringInfoChar(json, ']');
}

Datum
acemq_read_setup(PG_FUNCTION_ARGS)
{
	StringInfo json = begin_document();
	Identity identity = identity_read();

	put_bool(json, "fenced", identity.fenced);
	put_bool(json, "paused", identity.paused);
	put_text(json, "library", ACEMQ_VERSION);
	put_bool(json, "preloaded", acemq_shared != NULL);
	if (acemq_shared != NULL)
		put_launcher(json);
	put_settings(json, acemq_my_slot());
	put_competitors(json);
	return end_document(json);
}

Datum
acemq_setting(PG_FUNCTION_ARGS)
{
	return show_config_by_name(fcinfo);
}

Datum
acemq_url_problem(PG_FUNCTION_ARGS)
{
	BrokerEndpoint *endpoints;
	const char *problem;

	if (broker_url_parse(text_to_cstring(PG_GETARG_TEXT_PP(0)), &endpoints, &problem) >= 0)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(problem));
}

/* Add the table to the list, unless it is missing or locked.  False also if the first one has another owner. */
static bool
open_without_waiting(const char *name, List **tables)
{
	Oid relid = get_relname_relid(name, get_namespace_oid(ACEMQ_SCHEMA, true));
	Relation table;

	if (!OidIsValid(relid) || !ConditionalLockRelationOid(relid, AccessShareLock) ||
	    get_rel_relkind(relid) != RELKIND_RELATION)
		return false;
	table = table_open(relid, NoLock);
	*tables = lappend(*tables, table);
	return table->rd_rel->relowner == ((Relation) linitial(*tables))->rd_rel->relowner;
}

/* Run the query as the table's owner, and add the row (count, example) to the result. */
static void
count_findings(ReturnSetInfo *result, const char *query, Relation table)
{
	AsOwner save;

	/* EXECUTE on this function must not be a way to run any query as the owner. */
	if (!has_privs_of_role(GetUserId(), table->rd_rel->relowner))
		aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_TABLE, RelationGetRelationName(table));
	if (RelationGetNumberOfBlocks(table) == 0)
		query = "SELECT '' WHERE false";
	as_owner_begin_of(&save, table);
	SPI_connect();
	PushActiveSnapshot(GetLatestSnapshot());
	if (SPI_execute(psprintf("SELECT count(*), min(f::text) FROM (%s) q (f)", query), true, 0) != SPI_OK_SELECT ||
	    SPI_processed != 1)
		elog(ERROR, "could not run \"%s\"", query);
	PopActiveSnapshot();
	tuplestore_puttuple(result->setResult, BuildTupleFromCStrings(TupleDescGetAttInMetadata(result->setDesc),
	                                                              (char *[]){spi_text(0, 1), spi_text(0, 2)}));
	SPI_finish();
	as_owner_end(&save);
}

/* acemq._find(query text, VARIADIC tables text[]) */
Datum
acemq_find(PG_FUNCTION_ARGS)
{
	List *tables = NIL;
	ListCell *cell;
	Datum *names;
	int count;
	bool readable = true;

	InitMaterializedSRF(fcinfo, 0);
	deconstruct_array(PG_GETARG_ARRAYTYPE_P(1), TEXTOID, -1, false, TYPALIGN_INT, &names, NULL, &count);
	for (int i = 0; i < count && readable; i++)
		readable = open_without_waiting(TextDatumGetCString(names[i]), &tables);
	if (readable && tables != NIL)
		count_findings((ReturnSetInfo *) fcinfo->resultinfo, text_to_cstring(PG_GETARG_TEXT_PP(0)), linitial(tables));
	foreach (cell, tables)
		table_close(lfirst(cell), AccessShareLock);
	return (Datum) 0;
}
