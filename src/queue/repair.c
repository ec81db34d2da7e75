/*
 * repair.c
 *		The check and the record of a repair in a queue.
 *
 * The rules are those for a row of acemq.dead_letters, in sql/common/failure/correction.sql
 * and sql/common/base/repairs.sql.  Neither exists until the extension has been updated.
 */
#include "repair.h"

#include "access/xact.h"
#include "catalog/namespace.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

#include "db/saved_plan.h"
#include "db/store_table.h"
#include "message/content.h"
#include "wire/envelope.h"
#include "wire/header_json.h"

static const StoreTable repair_table = {"repair", .of_superuser = true};

static bool
is_updated(void)
{
	return OidIsValid(get_relname_relid(repair_table.name, get_namespace_oid(ACEMQ_SCHEMA, false)));
}

/* The statement is not saved, because the OID of acemq.message changes if the extension is created again. */
void
repair_check(const char *queue, const Received *message, Datum payload)
{
	Oid types[] = {TEXTOID, message_type(), JSONBOID};
	Datum values[] = {CStringGetTextDatum(queue), message_value(message, NULL, queue, false), payload};
	AsOwner save;

	if (!is_updated())
		return;
	SPI_connect();
	store_table_as_owner(&repair_table, AccessShareLock, &save);
	if (SPI_execute_with_args("SELECT acemq._check_resent_payload($1, $2, $3)", lengthof(types), types, values, NULL,
	                          false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not check a corrected payload");
	as_owner_end(&save);
	SPI_finish();
}

/* Empty if it is missing. */
static Datum
attribute(WireBytes value)
{
	return CStringGetTextDatum(value.len > 0 ? header_bytes_to_text(value.data, value.len) : "");
}

void
repair_record(const char *action, const char *queue, const Received *message)
{
	static SavedPlan statement = {
	    "SELECT acemq._record_repair($1, $2, NULL, $3, nullif($4, ''), nullif($5, ''), $6, nullif($7, ''))",
	    7,
	    {TEXTOID, TEXTOID, TEXTOID, TEXTOID, TEXTOID, TEXTOID, TEXTOID}};
	Datum values[] = {CStringGetTextDatum(GetUserNameFromId(GetUserId(), false)),
	                  CStringGetTextDatum(action),
	                  CStringGetTextDatum(queue),
	                  attribute(message->id),
	                  attribute(message->correlation_id),
	                  attribute(message->type),
	                  attribute(received_text(message, HEADER_ORDERING_KEY))};
	AsOwner save;

	if (XactReadOnly || !is_updated())
		return;
	SPI_connect();
	store_table_as_owner(&repair_table, RowExclusiveLock, &save);
	(void) saved_plan_run(&statement, values, NULL);
	as_owner_end(&save);
	SPI_finish();
}
