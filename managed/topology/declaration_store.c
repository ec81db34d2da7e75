/*
 * declaration_store.c
 *		acemq-relay's side of topology/declaration_store.h.
 */
#include "declarations.h"

#include "db/database.h"

/* The result of acemq._relay_declarations(). */
enum
{
	COL_REVISION,
	COL_METHOD,
	COL_NAME,
	COL_SOURCE,
	COL_ROUTING_KEY,
	COL_ARGUMENTS,
	COL_TO_EXCHANGE
};

/* The result of acemq._relay_holds(). */
enum
{
	HOLD_VERSION,
	HOLD_REVISION,
	HOLD_NAME,
	HOLD_EXCHANGE,
	HOLD_PATTERN,
	HOLD_IS_TOPIC,
	HOLD_SINCE
};

static void (*tell_applier)(void);
static PGresult *drops; /* the exchanges that drop unroutable messages; NULL: not read yet */

void
declarations_init(void (*changed)(void))
{
	tell_applier = changed;
}

/* Each claim makes this check in the database. */
bool
declarations_check(bool repeated)
{
	return false;
}

bool
declarations_read_holds(void)
{
	PGresult *rows = database_call("SELECT * FROM acemq._relay_holds($1)", 1, (const char *[]){holds_version()});
	int count = PQntuples(rows);

	if (rows == NULL)
		return false;
	if (count > 0)
		holds_clear();
	for (int row = 0; row < count && !PQgetisnull(rows, row, HOLD_SINCE); row++)
	{
		Hold hold = {PQgetvalue(rows, row, HOLD_REVISION),        PQgetvalue(rows, row, HOLD_NAME),
		             result_text(rows, row, HOLD_EXCHANGE),       PQgetvalue(rows, row, HOLD_PATTERN),
		             result_int(rows, row, HOLD_IS_TOPIC, false), result_int(rows, row, HOLD_SINCE, 0)};

		holds_add(&hold);
	}
	if (count > 0)
		holds_set_version(PQgetvalue(rows, 0, HOLD_VERSION));
	PQclear(rows);
	return true;
}

void
declarations_note_pending(void)
{
	tell_applier();
}

void
declarations_forget_drops(void)
{
	PQclear(drops);
	drops = NULL;
}

/* One round trip serves all the returns of a batch. */
bool
topology_drops_unroutable(const char *exchange)
{
	if (drops == NULL)
		drops = database_call("SELECT name FROM acemq.topology"
		                      " WHERE kind = 'exchange' AND definition ->> 'unroutable' = 'drop'",
		                      0, NULL);
	for (int row = 0; row < PQntuples(drops); row++)
		if (strcmp(PQgetvalue(drops, row, 0), exchange) == 0)
			return true;
	return false;
}

/* False: the call has failed. */
static bool
take_repeats(TopologyRequests *requests, DeclarationScope scope, const char *awaited)
{
	PGresult *result = database_call("SELECT acemq._relay_take_repeats($1, $2)::text" NO_FLUSH, 2,
	                                 (const char *[]){awaited, scope == SCOPE_ALL ? "t" : "f"});

	if (result == NULL)
		return false;
	requests->repeats = MemoryContextStrdup(requests->context, PQgetvalue(result, 0, 0));
	PQclear(result);
	return true;
}

DeclarationsResult
declarations_load(TopologyRequests *requests, DeclarationScope scope, const char *awaited)
{
	PGresult *rows = NULL;
	MemoryContext caller;

	if (take_repeats(requests, scope, awaited) && declarations_read_holds())
		rows = database_call("SELECT *" NO_FLUSH " FROM (SELECT * FROM acemq._relay_witnesses() WHERE $1 = 'all'"
		                     " UNION ALL SELECT * FROM acemq._relay_declarations($1)) requests",
		                     1, (const char *[]){declaration_scope_name(scope)});
	if (rows == NULL)
		return DECLARATIONS_BUSY;
	caller = MemoryContextSwitchTo(requests->context);
	requests->count = PQntuples(rows);
	requests->items = palloc(requests->count * sizeof(TopologyRequest));
	for (int row = 0; row < requests->count; row++)
	{
		TopologyRequest *request = &requests->items[row];
		const char *problem;

		*request = (TopologyRequest){.revision = pstrdup(PQgetvalue(rows, row, COL_REVISION)),
		                             .method = topology_method_named(PQgetvalue(rows, row, COL_METHOD)),
		                             .name = pstrdup(PQgetvalue(rows, row, COL_NAME)),
		                             .source = pstrdup(PQgetvalue(rows, row, COL_SOURCE)),
		                             .routing_key = pstrdup(PQgetvalue(rows, row, COL_ROUTING_KEY)),
		                             .to_exchange = result_int(rows, row, COL_TO_EXCHANGE, false)};
		problem = result_fields(rows, row, COL_ARGUMENTS, &request->arguments);
		if (problem != NULL)
			request->answer = psprintf("invalid arguments: %s", problem);
	}
	MemoryContextSwitchTo(caller);
	PQclear(rows);
	return DECLARATIONS_DONE;
}

DeclarationsResult
declarations_record(const TopologyRequests *requests)
{
	StringInfo revisions = array_create();
	StringInfo errors = array_create();
	PGresult *result;

	for (int i = 0; i < requests->count; i++)
	{
		if (requests->items[i].answer == NULL)
			continue;
		array_add_text(revisions, requests->items[i].revision);
		array_add_text(errors, requests->items[i].answer);
	}
	result = database_call("SELECT acemq._relay_declared($1, $2, $3)" NO_FLUSH, 3,
	                       (const char *[]){revisions->data, errors->data, requests->repeats});
	if (result == NULL)
		return DECLARATIONS_BUSY;
	PQclear(result);
	return declarations_read_holds() ? DECLARATIONS_DONE : DECLARATIONS_BUSY;
}

static DeclarationsResult
record(const char *sql, int count, const char *const *values)
{
	PGresult *result = database_call(sql, count, values);

	if (result == NULL)
		return DECLARATIONS_BUSY;
	PQclear(result);
	return DECLARATIONS_DONE;
}

DeclarationsResult
declarations_record_broker_loss(void)
{
	return record("SELECT acemq._relay_witnesses_gone()" NO_FLUSH, 0, NULL);
}

DeclarationsResult
declarations_record_missing(const char *name)
{
	DeclarationsResult result = record("SELECT acemq._relay_missing($1)" NO_FLUSH, 1, &name);

	return result == DECLARATIONS_DONE && declarations_read_holds() ? DECLARATIONS_DONE : DECLARATIONS_BUSY;
}
