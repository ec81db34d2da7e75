/*
 * declaration_store.c
 *		The worker's side of declaration_store.h.
 *
 * A transaction that changes declarations invalidates their table: see
 * src/topology/declaration.c.  So the worker runs no query to learn of a change.
 */
#include "host/declaration_store.h"

#include "base/server_text.h"
#include "base/utf8.h"
#include "db/our_table.h"
#include "fence/fence.h"
#include "outbox/outbox_table.h"
#include "process/db.h"
#include "topology/declaration.h"
#include "topology/holds.h"
#include "wire/header_json.h"

#include "catalog/pg_type.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/inval.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

/* The result of acemq._declaration_requests(). */
enum
{
	COLUMN_REVISION = 1,
	COLUMN_METHOD,
	COLUMN_NAME,
	COLUMN_SOURCE,
	COLUMN_ROUTING_KEY,
	COLUMN_ARGUMENTS,
	COLUMN_TO_EXCHANGE
};

/* The result of acemq._holds(). */
enum
{
	HOLD_VERSION = 1,
	HOLD_REVISION,
	HOLD_NAME,
	HOLD_EXCHANGE,
	HOLD_PATTERN,
	HOLD_IS_TOPIC,
	HOLD_SINCE
};

static SavedPlan select_holds = {"SELECT * FROM acemq._holds($1)", 1, {TEXTOID}};
static SavedPlan take_repeats = {"SELECT acemq._take_repeats($1::uuid[], $2)::text", 2, {TEXTOID, BOOLOID}};
static SavedPlan update_held = {"SELECT acemq._update_held_unbinds()"};
static SavedPlan select_requests = {"SELECT * FROM acemq._witness_requests() WHERE $1 = 'all'"
                                    " UNION ALL SELECT * FROM acemq._declaration_requests($1, $2::text[])",
                                    2,
                                    {TEXTOID, TEXTOID}};
static SavedPlan record_broker_loss = {"SELECT acemq._record_broker_loss()"};
static SavedPlan record_missing = {"SELECT acemq._record_missing($1)", 1, {TEXTOID}};
static SavedPlan record_answers = {
    "SELECT acemq._record_answers($1::uuid[], $2, $3::uuid[])", 3, {TEXTARRAYOID, TEXTARRAYOID, TEXTOID}};
/* It runs as the owner of the outbox, who may be another role than that of the declarations. */
static SavedPlan select_missing_queues = {
    "SELECT ARRAY(SELECT DISTINCT concat(routing_key) FROM acemq.outbox WHERE " OUTBOX_IS_STUCK
    " AND exchange = '' AND routing_key ~ '[.](dlq|parked)$' AND last_error LIKE '%NO_ROUTE%')::text"};
static SavedPlan select_pending = {
    "SELECT FROM acemq.declaration WHERE revision NOT IN (SELECT revision FROM acemq.declaration_result) LIMIT 1"};
static SavedPlan select_dropping = {
    "SELECT concat(name) FROM acemq.declaration WHERE kind = 'exchange' AND definition ->> 'unroutable' = 'drop'"};

static struct
{
	void (*changed)(void);
	Oid table;
	MemoryContext context;
	List *dropping; /* names of exchanges, as of the last load */
} store;

typedef struct Load
{
	TopologyRequests *requests;
	DeclarationScope scope;
	const char *awaited;
} Load;

static void
table_invalidated(Datum arg, Oid relation)
{
	if (relation == store.table || !OidIsValid(relation))
		store.changed();
}

void
declarations_init(void (*changed)(void))
{
	store.changed = changed;
	store.context = AllocSetContextCreate(TopMemoryContext, "acemq dropping exchanges", ALLOCSET_SMALL_SIZES);
	CacheRegisterRelcacheCallback(table_invalidated, (Datum) 0);
}

/* A copy in UTF-8; empty if it is NULL. */
static char *
column_text(uint64 row, int column)
{
	const char *text = spi_text(row, column);

	return pstrdup(text != NULL ? utf8_cstring(text, "name") : "");
}

/* As the owner of the declarations. */
static void
read_holds(void)
{
	Datum known = CStringGetTextDatum(holds_version());
	uint64 rows = saved_plan_run(&select_holds, &known, NULL);

	if (rows == 0)
		return;
	holds_clear();
	for (uint64 row = 0; row < rows; row++)
	{
		bool isnull;
		Datum since = spi_value(row, HOLD_SINCE, &isnull);
		const char *exchange = spi_text(row, HOLD_EXCHANGE) != NULL ? column_text(row, HOLD_EXCHANGE) : NULL;

		if (!isnull)
			holds_add(&(Hold){column_text(row, HOLD_REVISION), column_text(row, HOLD_NAME), exchange,
			                  column_text(row, HOLD_PATTERN), spi_bool(row, HOLD_IS_TOPIC),
			                  DatumGetTimestampTz(since)});
	}
	holds_set_version(column_text(0, HOLD_VERSION));
}

/* Look for pending declarations and for holds. */
static void
look_for_changes(void)
{
	AsOwner save;

	declaration_as_owner(&save);
	if (saved_plan_run(&select_pending, NULL, NULL) > 0)
		store.changed();
	read_holds();
	as_owner_end(&save);
}

bool
declarations_check(bool repeated)
{
	bool is_changing = declaration_is_changing(store.table);

	if (is_changing || (repeated && OidIsValid(store.table)))
		look_for_changes();
	return is_changing;
}

bool
topology_drops_unroutable(const char *exchange)
{
	ListCell *cell;

	foreach (cell, store.dropping)
		if (strcmp(lfirst(cell), exchange) == 0)
			return true;
	return false;
}

/* From the result of select_requests. */
static void
copy_requests(TopologyRequests *requests)
{
	MemoryContext caller = MemoryContextSwitchTo(requests->context);

	requests->count = (int) SPI_processed;
	requests->items = palloc(requests->count * sizeof(TopologyRequest));
	for (int row = 0; row < requests->count; row++)
	{
		bool isnull;
		Datum arguments = spi_value(row, COLUMN_ARGUMENTS, &isnull);

		requests->items[row] = (TopologyRequest){.revision = column_text(row, COLUMN_REVISION),
		                                         .method = topology_method_named(column_text(row, COLUMN_METHOD)),
		                                         .name = column_text(row, COLUMN_NAME),
		                                         .source = column_text(row, COLUMN_SOURCE),
		                                         .routing_key = column_text(row, COLUMN_ROUTING_KEY),
		                                         .to_exchange = spi_bool(row, COLUMN_TO_EXCHANGE)};
		if (!isnull)
			header_json_to_table(DatumGetJsonbPCopy(arguments), &requests->items[row].arguments);
	}
	MemoryContextSwitchTo(caller);
}

static void
read_dropping(void)
{
	uint64 rows = saved_plan_run(&select_dropping, NULL, NULL);
	MemoryContext caller = MemoryContextSwitchTo(store.context);

	store.dropping = NIL;
	MemoryContextReset(store.context);
	for (uint64 row = 0; row < rows; row++)
		store.dropping = lappend(store.dropping, column_text(row, 1));
	MemoryContextSwitchTo(caller);
}

static void
load_work(void *arg)
{
	const Load *load = arg;
	Datum values[] = {CStringGetTextDatum(declaration_scope_name(load->scope)), CStringGetTextDatum("{}")};
	AsOwner save;

	store.table = our_table_id("declaration");
	if (load->scope == SCOPE_ALL && saved_plan_run(&select_missing_queues, NULL, NULL) > 0)
		values[1] = CStringGetTextDatum(spi_text(0, 1));
	declaration_as_owner(&save);
	saved_plan_run(&update_held, NULL, NULL);
	saved_plan_run(&take_repeats, (Datum[]){CStringGetTextDatum(load->awaited), BoolGetDatum(load->scope == SCOPE_ALL)},
	               NULL);
	load->requests->repeats = MemoryContextStrdup(load->requests->context, spi_text(0, 1));
	saved_plan_run(&select_requests, values, NULL);
	copy_requests(load->requests);
	/* Second, so that it includes every exchange of the requests. */
	read_dropping();
	read_holds();
	as_owner_end(&save);
	/* A pause may have been committed with them, after the relay's last transaction. */
	if (fence_may_run() && load->requests->count > 0)
		fence_read();
}

static void
record_work(void *arg)
{
	const TopologyRequests *requests = arg;
	Datum *revisions = palloc(requests->count * sizeof(Datum));
	Datum *errors = palloc(requests->count * sizeof(Datum));
	Datum values[3];
	int count = 0;
	AsOwner save;

	for (const TopologyRequest *request = requests->items; request < requests->items + requests->count; request++)
	{
		if (request->answer == NULL)
			continue;
		revisions[count] = CStringGetTextDatum(request->revision);
		errors[count++] = CStringGetTextDatum(server_text(request->answer));
	}
	values[0] = PointerGetDatum(construct_array(revisions, count, TEXTOID, -1, false, TYPALIGN_INT));
	values[1] = PointerGetDatum(construct_array(errors, count, TEXTOID, -1, false, TYPALIGN_INT));
	values[2] = CStringGetTextDatum(requests->repeats);
	declaration_as_owner(&save);
	saved_plan_run(&record_answers, values, NULL);
	as_owner_end(&save);
	look_for_changes(); /* unbinds and messages may have waited for these answers */
}

static void
record_broker_loss_work(void *arg)
{
	AsOwner save;

	declaration_as_owner(&save);
	saved_plan_run(&record_broker_loss, NULL, NULL);
	as_owner_end(&save);
}

static void
record_missing_work(void *arg)
{
	Datum name = CStringGetTextDatum(server_text(arg));
	AsOwner save;

	declaration_as_owner(&save);
	saved_plan_run(&record_missing, &name, NULL);
	as_owner_end(&save);
	look_for_changes();
}

static DeclarationsResult
run_transaction(void (*work)(void *arg), void *arg)
{
	DbResult result = db_run(work, arg, "acemq: declarations");

	db_report(work == load_work ? CHORE_LOAD_DECLARATIONS : CHORE_RECORD_DECLARATIONS, result);
	if (result != DB_FAILED)
		return result == DB_DONE ? DECLARATIONS_DONE : DECLARATIONS_BUSY;
	ereport(WARNING, (errmsg("acemq: could not apply declarations: %s", db_failure()),
	                  errhint("Undo changes to the tables acemq.declaration and acemq.declaration_result.")));
	store.table = InvalidOid;
	return DECLARATIONS_DAMAGED;
}

DeclarationsResult
declarations_load(TopologyRequests *requests, DeclarationScope scope, const char *awaited)
{
	return run_transaction(load_work, &(Load){requests, scope, awaited});
}

DeclarationsResult
declarations_record(const TopologyRequests *requests)
{
	return run_transaction(record_work, unconstify(TopologyRequests *, requests));
}

DeclarationsResult
declarations_record_broker_loss(void)
{
	return run_transaction(record_broker_loss_work, NULL);
}

DeclarationsResult
declarations_record_missing(const char *name)
{
	return run_transaction(record_missing_work, unconstify(char *, name));
}
