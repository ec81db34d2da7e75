/*
 * state_keys.c
 *		The trigger of a view that state_define() publishes: it sends the keys of a changed row.
 *
 * It must never fail or delay the writer.  So it reads no table, and leaves a column that is gone
 * out of the message, which makes the consumer fail instead.  docs/internals/published-views.md
 * describes the message, and sql/common/state/state_catalog.sql the trigger's arguments.
 */
#include "base/acemq.h"

#include "outbox/outbox_insert.h"
#include "outbox/portable_output.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "commands/trigger.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/guc.h"
#include "utils/json.h"
#include "utils/lsyscache.h"

PG_FUNCTION_INFO_V1(acemq_state_keys);

/* The positions of the trigger's arguments. */
enum
{
	DEFINITION,
	TABLE,
	KEY_COUNT,
	FIRST_KEY
};

/* Compared as stored, which needs no operator.  An unchanged TOAST pointer is not followed. */
static bool
is_same_value(const TriggerData *data, int attnum)
{
	Form_pg_attribute attribute = TupleDescAttr(RelationGetDescr(data->tg_relation), attnum - 1);
	bool was_null;
	bool is_null;
	Datum before = slot_getattr(data->tg_trigslot, attnum, &was_null);
	Datum after = slot_getattr(data->tg_newslot, attnum, &is_null);

	if (attribute->attisdropped || was_null || is_null)
		return attribute->attisdropped || was_null == is_null;
	return datumIsEqual(before, after, attribute->attbyval, attribute->attlen) ||
	       datum_image_eq(before, after, attribute->attbyval, attribute->attlen);
}

/* Has an update changed nothing that matters?  A list that names a missing column does not count. */
static bool
is_unchanged(const TriggerData *data, int first_compared)
{
	const Trigger *trigger = data->tg_trigger;
	TupleDesc desc = RelationGetDescr(data->tg_relation);
	bool has_list = trigger->tgnargs > first_compared;

	for (int i = first_compared; has_list && i < trigger->tgnargs; i++)
	{
		int attnum = SPI_fnumber(desc, trigger->tgargs[i]);

		has_list = attnum > 0;
		if (has_list && !is_same_value(data, attnum))
			return false;
	}
	for (int attnum = 1; !has_list && attnum <= desc->natts; attnum++)
		if (!is_same_value(data, attnum))
			return false;
	return true;
}

/* A JSON object with the text of each key. */
static char *
keys_of(const TriggerData *data, int first_compared, TupleTableSlot *row)
{
	TupleDesc desc = RelationGetDescr(data->tg_relation);
	StringInfoData json;

	initStringInfo(&json);
	appendStringInfoChar(&json, '{');
	for (int i = FIRST_KEY; i < first_compared; i++)
	{
		int attnum = SPI_fnumber(desc, data->tg_trigger->tgargs[i]);
		bool is_null;
		bool is_varlena;
		Datum value;
		Oid output;

		if (attnum <= 0)
			continue;
		value = slot_getattr(row, attnum, &is_null);
		getTypeOutputInfo(TupleDescAttr(desc, attnum - 1)->atttypid, &output, &is_varlena);
		appendStringInfoString(&json, json.len > 1 ? "," : "");
		escape_json(&json, data->tg_trigger->tgargs[i]);
		appendStringInfoString(&json, is_null ? ":null" : ":");
		if (!is_null)
			escape_json(&json, OidOutputFunctionCall(output, value));
	}
	appendStringInfoChar(&json, '}');
	return json.data;
}

/* The queue is that of acemq._state_queue(). */
static void
add_message(const TriggerData *data, int first_compared)
{
	char **arguments = data->tg_trigger->tgargs;
	int level = portable_output_begin(true, true);
	char *keys = keys_of(data, first_compared, data->tg_trigslot);
	char *new_keys = TRIGGER_FIRED_BY_UPDATE(data->tg_event) ? keys_of(data, first_compared, data->tg_newslot) : keys;
	const void *args[ARG_NOT_BEFORE] = {NULL};
	StringInfoData body;

	AtEOXact_GUC(true, level);
	initStringInfo(&body);
	appendStringInfoString(&body, "{\"table\":");
	escape_json(&body, arguments[TABLE]);
	appendStringInfo(&body, ",\"keys\":[%s]}", strcmp(keys, new_keys) == 0 ? keys : psprintf("%s,%s", keys, new_keys));

	args[ARG_EXCHANGE] = cstring_to_text("");
	args[ARG_ROUTING_KEY] = cstring_to_text(psprintf("acemq.state.%s.%llx-%u", arguments[DEFINITION],
	                                                 (unsigned long long) GetSystemIdentifier(), MyDatabaseId));
	args[ARG_PAYLOAD] = cstring_to_text(body.data);
	outbox_record_json(args);
}

Datum
acemq_state_keys(PG_FUNCTION_ARGS)
{
	const TriggerData *data = (TriggerData *) fcinfo->context;
	int first_compared = -1;

	if (CALLED_AS_TRIGGER(fcinfo) && TRIGGER_FIRED_FOR_ROW(data->tg_event) && TRIGGER_FIRED_AFTER(data->tg_event) &&
	    data->tg_trigger->tgnargs >= FIRST_KEY)
		first_compared = FIRST_KEY + pg_strtoint16(data->tg_trigger->tgargs[KEY_COUNT]);
	if (first_compared < FIRST_KEY || first_compared > data->tg_trigger->tgnargs)
		elog(ERROR, "acemq._state_keys() was not called by a trigger of acemq.state_define()");
	if (TRIGGER_FIRED_BY_UPDATE(data->tg_event) && is_unchanged(data, first_compared))
		return PointerGetDatum(NULL);

	add_message(data, first_compared);
	return PointerGetDatum(NULL);
}
