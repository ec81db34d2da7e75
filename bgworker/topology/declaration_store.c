/*
 * declaration_store.c
 *		Declarations as requests to the broker, and the answers back into the table.
 */
#include "declaration_store.h"

#include "base/server_text.h"
#include "base/utf8.h"
#include "db/saved_plan.h"
#include "outbox/outbox_table.h"
#include "topology/declaration.h"
#include "wire/header_json.h"

#include "catalog/pg_type.h"
#include "utils/builtins.h"

#define WITH_RESULTS " FROM acemq.declaration d LEFT JOIN acemq.declaration_result r USING (revision)"

enum
{
	COLUMN_REVISION = 1,
	COLUMN_KIND,
	COLUMN_NAME,
	COLUMN_DEFINITION,
	COLUMN_PENDING,
	COLUMN_APPLIED
};

/* Unbinds come last, so that replacing a binding leaves no gap. */
static SavedPlan select_declarations = {
    "SELECT d.revision::text, concat(d.kind), concat(d.name), coalesce(d.definition::jsonb, '{}'),"
    " r.revision IS NULL, r.revision IS NOT NULL AND r.error IS NULL" WITH_RESULTS
    " WHERE $1 OR r.revision IS NULL OR r.error IS NOT NULL"
    " ORDER BY d.kind = 'binding', d.definition @> '{\"bound\": false}', d.kind, d.name",
    1,
    {BOOLOID}};
/* A consumer declares these when it subscribes, and they are no rows of the table. */
static SavedPlan select_missing_queues = {
    "SELECT DISTINCT concat(routing_key) FROM acemq.outbox WHERE " OUTBOX_IS_STUCK
    " AND exchange = '' AND routing_key ~ '[.](dlq|parked)$' AND last_error LIKE '%NO_ROUTE%'"};
static SavedPlan select_pending = {"SELECT" WITH_RESULTS " WHERE r.revision IS NULL LIMIT 1"};
static SavedPlan select_dropping = {
    "SELECT concat(name) FROM acemq.declaration WHERE kind = 'exchange' AND definition ->> 'unroutable' = 'drop'"};
static SavedPlan delete_results = {"DELETE FROM acemq.declaration_result"
                                   " WHERE $1 OR revision NOT IN (SELECT revision FROM acemq.declaration)",
                                   1,
                                   {BOOLOID}};
static SavedPlan write_result = {"INSERT INTO acemq.declaration_result AS r (revision, error) VALUES ($1::uuid, $2)"
                                 " ON CONFLICT (revision) DO UPDATE SET error = $2 WHERE r.error IS DISTINCT FROM $2",
                                 2,
                                 {TEXTOID, TEXTOID}};
static SavedPlan delete_unbound = {
    "DELETE FROM acemq.declaration WHERE revision = ANY (ARRAY(SELECT d.revision" WITH_RESULTS
    " WHERE d.definition @> '{\"bound\": false}' AND r.revision IS NOT NULL AND r.error IS NULL"
    " FOR UPDATE OF d SKIP LOCKED))"};

/* A member of a JSON object if it has this type, else NULL. */
static JsonbValue *
member(Jsonb *object, const char *name, enum jbvType type)
{
	JsonbValue *value = NULL;

	if (JB_ROOT_IS_OBJECT(object))
		value = getKeyJsonValueFromContainer(&object->root, name, (int) strlen(name), NULL);
	return value != NULL && value->type == type ? value : NULL;
}

/* A string member in UTF-8; empty if there is none. */
static const char *
text_member(Jsonb *object, const char *name)
{
	JsonbValue *value = member(object, name, jbvString);

	return value == NULL ? "" : utf8_cstring(pnstrdup(value->val.string.val, value->val.string.len), name);
}

static bool
is_true(Jsonb *object, const char *name)
{
	JsonbValue *value = member(object, name, jbvBool);

	return value != NULL && value->val.boolean;
}

static void
append(TopologyPass *pass, TopologyMethod method, const TopologyRequest *request)
{
	TopologyRequest *copy = palloc(sizeof(TopologyRequest));

	*copy = *request;
	copy->method = method;
	pass->requests = lappend(pass->requests, copy);
}

/* Add a dead-letter queue, with its exchange and binding, as part of the declaration of `whole`. */
static void
append_dead_letter_queue(TopologyPass *pass, const TopologyRequest *whole, const char *name)
{
	TopologyRequest request = {.revision = whole->revision,
	                           .was_applied = whole->was_applied,
	                           .exchange = "acemq.dlx",
	                           .exchange_type = "direct",
	                           .queue = name,
	                           .routing_key = name};

	append(pass, TOPOLOGY_EXCHANGE, &request);
	append(pass, TOPOLOGY_QUEUE, &request);
	append(pass, TOPOLOGY_BIND, &request);
}

/* Add the requests for one row of select_declarations. */
static void
append_declaration(TopologyPass *pass, uint64 row)
{
	bool isnull;
	const char *kind = spi_text(row, COLUMN_KIND);
	const char *name = utf8_cstring(spi_text(row, COLUMN_NAME), "name");
	Jsonb *definition = DatumGetJsonbP(spi_value(row, COLUMN_DEFINITION, &isnull));
	JsonbValue *arguments = member(definition, "arguments", jbvBinary);
	TopologyRequest request = {.revision = spi_text(row, COLUMN_REVISION), .exchange = name, .queue = name};

	if (arguments == NULL || request.revision == NULL)
		elog(ERROR, "invalid row in acemq.declaration");
	header_json_to_table(JsonbValueToJsonb(arguments), &request.arguments);
	request.was_applied = spi_bool(row, COLUMN_APPLIED);
	pass->has_pending |= spi_bool(row, COLUMN_PENDING);
	if (strcmp(kind, "exchange") == 0)
	{
		request.exchange_type = text_member(definition, "type");
		append(pass, TOPOLOGY_EXCHANGE, &request);
	}
	else if (strcmp(kind, "queue") == 0)
	{
		if (is_true(definition, "dead_letter"))
			append_dead_letter_queue(pass, &request, psprintf("%s.dlq", name));
		append(pass, TOPOLOGY_QUEUE, &request);
	}
	else
	{
		request.to_exchange = member(definition, "destination", jbvString) != NULL;
		request.queue = text_member(definition, request.to_exchange ? "destination" : "queue");
		request.exchange = text_member(definition, "exchange");
		request.routing_key = text_member(definition, "routing_key");
		append(pass, is_true(definition, "bound") ? TOPOLOGY_BIND : TOPOLOGY_UNBIND, &request);
	}
}

void
declarations_load(TopologyPass *pass, bool all)
{
	MemoryContext caller = CurrentMemoryContext;
	Datum refresh = BoolGetDatum(pass->refresh);
	Datum delete_all = BoolGetDatum(all);
	AsOwner save;
	uint64 rows;

	declaration_as_owner(&save);
	saved_plan_run(&delete_results, &delete_all, NULL);

	rows = saved_plan_run(&select_declarations, &refresh, NULL);
	MemoryContextSwitchTo(pass->context);
	for (uint64 row = 0; row < rows; row++)
		append_declaration(pass, row);
	MemoryContextSwitchTo(caller);

	/* Second, so that it includes every exchange that this pass applies. */
	rows = saved_plan_run(&select_dropping, NULL, NULL);
	MemoryContextSwitchTo(pass->context);
	for (uint64 row = 0; row < rows; row++)
		pass->dropping = lappend(pass->dropping, pstrdup(utf8_cstring(spi_text(row, 1), "name")));
	MemoryContextSwitchTo(caller);
	as_owner_end(&save);

	rows = pass->refresh ? saved_plan_run(&select_missing_queues, NULL, NULL) : 0;
	MemoryContextSwitchTo(pass->context);
	for (uint64 row = 0; row < rows; row++)
		append_dead_letter_queue(pass, &(TopologyRequest){.was_applied = true}, utf8_cstring(spi_text(row, 1), "name"));
	MemoryContextSwitchTo(caller);
}

/* Store one result, and log a refusal that is new. */
static void
record_result(const char *revision, const char *error)
{
	char *reason = server_text(error != NULL ? error : "");
	Datum values[] = {CStringGetTextDatum(revision), CStringGetTextDatum(reason)};

	if (saved_plan_run(&write_result, values, error != NULL ? "  " : " n") > 0 && error != NULL)
		ereport(LOG, (errmsg("acemq: the broker refused a declaration: %s", reason), errhint("See acemq.topology.")));
}

void
declarations_record(const TopologyPass *pass)
{
	const char *error = NULL;
	ListCell *cell;
	AsOwner save;

	declaration_as_owner(&save);
	foreach (cell, pass->requests)
	{
		const TopologyRequest *request = lfirst(cell);
		ListCell *next = lnext(pass->requests, cell);

		if (error == NULL)
			error = request->error;
		if (next != NULL && ((TopologyRequest *) lfirst(next))->revision == request->revision)
			continue;
		if (request->revision != NULL && (error != NULL || !request->was_applied))
			record_result(request->revision, error);
		error = NULL;
	}
	saved_plan_run(&delete_unbound, NULL, NULL);
	as_owner_end(&save);
}

bool
declarations_any_pending(void)
{
	AsOwner save;
	bool found;

	declaration_as_owner(&save);
	found = saved_plan_run(&select_pending, NULL, NULL) > 0;
	as_owner_end(&save);
	return found;
}
