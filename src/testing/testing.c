/*
 * testing.c
 *		For an application's own tests: test_messages(), test_reset(), and what
 *		test_drain() cannot do in SQL.
 */
#include "base/acemq.h"

#include "base/utf8.h"
#include "config/broker_url.h"
#include "config/guc.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "db/store_table.h"
#include "fence/identity.h"
#include "message/content.h"
#include "outbox/outbox_args.h"
#include "outbox/outbox_table.h"
#include "saga/saga.h"
#include "shmem/shmem.h"
#include "shmem/wake.h"
#include "slip/slip_step.h"
#include "wire/envelope.h"

#include "access/htup_details.h"
#include "access/table.h"
#include "access/xact.h"
#include "catalog/pg_type.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_test_messages);
PG_FUNCTION_INFO_V1(acemq_test_reset);
PG_FUNCTION_INFO_V1(acemq_refuse_if_relaying);
PG_FUNCTION_INFO_V1(acemq_test_read);
PG_FUNCTION_INFO_V1(acemq_test_slip_step);
PG_FUNCTION_INFO_V1(acemq_test_run_as);

/* As acemq._sent_priority() and acemq._with_ordering_key(), which the table's owner may have no right to call. */
#define SELECT_ROWS                                                                                                    \
	"SELECT m FROM (SELECT id, message_id, exchange, routing_key, type, version, correlation_id, causation_id,"        \
	" origin, reply_to, created_at, headers, content_type, persistent, expiration::text, properties, body,"            \
	" COALESCE(CASE WHEN ordering_key IS NULL THEN priority END, -1) AS priority,"                                     \
	" CASE WHEN pg_catalog.jsonb_exists(headers, 'acemq-lane-only') IS NOT TRUE THEN ordering_key END AS ordering_key" \
	" FROM acemq.outbox WHERE (message_id, exchange, routing_key, body) IS NOT NULL) m"

/* Both count: the worker keeps the settings of the database until it is restarted. */
static bool
is_set_to_relay(void)
{
	const uint32 relaying = ACEMQ_WORKER_RELAY_ON | ACEMQ_WORKER_HAS_URL;
	AcemqSlot *slot = acemq_my_slot();
	BrokerEndpoint *endpoints;
	const char *problem;

	if (slot != NULL && slot->worker_pid != 0 && (pg_atomic_read_u32(&slot->worker_settings) & relaying) == relaying)
		return true;
	return acemq_relay && broker_url_parse(acemq_url, &endpoints, &problem) != 0;
}

/* A paused database is refused too: its messages are real. */
static void
refuse_if_relaying(const char *function)
{
	if (!identity_read().fenced && is_set_to_relay())
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("%s cannot be used in a database that relays", function),
		                errhint("For a test database, run ALTER DATABASE ... SET acemq.url = '', call "
		                        "acemq.worker_restart() and reconnect.")));
}

Datum
acemq_refuse_if_relaying(PG_FUNCTION_ARGS)
{
	refuse_if_relaying(psprintf("acemq.%s()", text_to_cstring(PG_GETARG_TEXT_PP(0))));
	PG_RETURN_VOID();
}

/* A column of the outbox by name; 0 if it is null. */
static Datum
column(Datum row, const char *name)
{
	bool isnull;
	Datum value = GetAttributeByName(DatumGetHeapTupleHeader(row), name, &isnull);

	return isnull ? (Datum) 0 : value;
}

/* A text column in UTF-8, or NULL. */
static const char *
text_column(Datum row, const char *name)
{
	Datum value = column(row, name);

	return value ? utf8_cstring(TextDatumGetCString(value), name) : NULL;
}

/* A bytea column; absent if it is null. */
static WireBytes
bytes_column(Datum row, const char *name)
{
	Datum value = column(row, name);
	bytea *bytes = value ? DatumGetByteaPP(value) : NULL;

	return bytes ? (WireBytes){VARDATA_ANY(bytes), (int) VARSIZE_ANY_EXHDR(bytes)} : WIRE_ABSENT;
}

/* The properties that the relay would send for a row of outbox_add(). */
static WireBytes
encode_properties(Datum row)
{
	Envelope envelope = {
	    .message_id = text_column(row, "message_id"),
	    .routing_key = text_column(row, "routing_key"),
	    .type = text_column(row, "type"),
	    .version = DatumGetInt32(column(row, "version")),
	    .correlation_id = text_column(row, "correlation_id"),
	    .causation_id = text_column(row, "causation_id"),
	    .origin = text_column(row, "origin"),
	    .reply_to = text_column(row, "reply_to"),
	    .ordering_key = text_column(row, "ordering_key"),
	    .first_seen = DatumGetTimestampTz(column(row, "created_at")),
	    .headers = column(row, "headers") ? DatumGetJsonbP(column(row, "headers")) : NULL,
	};
	WireTable headers = {0};
	WireProperties properties;

	properties_init(&properties);
	properties.content_type = wire_bytes(text_column(row, "content_type"));
	properties.message_id = wire_bytes(envelope.message_id);
	properties.reply_to = wire_bytes(envelope.reply_to);
	properties.delivery_mode = DatumGetBool(column(row, "persistent")) ? PROPERTIES_PERSISTENT : 1;
	properties.priority = DatumGetInt32(column(row, "priority"));
	properties.expiration = wire_bytes(text_column(row, "expiration"));
	if (wire_bytes(envelope.correlation_id).len <= ACEMQ_MAX_SHORTSTR)
		properties.correlation_id = wire_bytes(envelope.correlation_id);
	envelope_headers(&envelope, &headers);
	properties_set_headers(&properties, &headers);
	return properties_write(&properties);
}

/* By way of the wire format, so that a test sees what a handler would.  Returns the encoded properties. */
static WireBytes
receive_row(Datum row, Received *received)
{
	WireBytes properties = bytes_column(row, "properties");

	if (properties.data == NULL)
		properties = encode_properties(row);
	received_read(received, wire_bytes(text_column(row, "exchange")), wire_bytes(text_column(row, "routing_key")),
	              properties, bytes_column(row, "body"));
	return properties;
}

/* SPI is connected. */
static SPITupleTable *
read_outbox(SavedPlan *query, Datum *arguments)
{
	AsOwner save;

	as_owner_begin(&save, AccessShareLock);
	outbox_table_lock_columns(NoLock);
	saved_plan_run(query, arguments, NULL);
	as_owner_end(&save);
	return SPI_tuptable;
}

Datum
acemq_test_messages(PG_FUNCTION_ARGS)
{
	static SavedPlan all_rows = {SELECT_ROWS " ORDER BY id"};
	SPITupleTable *rows;
	Received received;
	bool isnull;

	InitMaterializedSRF(fcinfo, 0);
	refuse_if_relaying("acemq.test_messages()");
	SPI_connect();
	rows = read_outbox(&all_rows, NULL);
	for (uint64 i = 0; i < rows->numvals; i++)
	{
		(void) receive_row(SPI_getbinval(rows->vals[i], rows->tupdesc, 1, &isnull), &received);
		result_add_row(fcinfo, message_value(&received, NULL, NULL, false));
	}
	SPI_finish();
	return (Datum) 0;
}

/* receive_row() for the row whose id is the first argument. */
static WireBytes
receive_argument(FunctionCallInfo fcinfo, Received *received)
{
	static SavedPlan one_row = {SELECT_ROWS " WHERE id = $1", 1, {INT8OID}};
	Datum row;
	bool isnull;

	refuse_if_relaying("acemq.test_drain()");
	SPI_connect();
	if (PG_ARGISNULL(0) || read_outbox(&one_row, &PG_GETARG_DATUM(0))->numvals != 1)
		elog(ERROR, "the message is no longer in the outbox");
	row = SPI_datumTransfer(spi_value(0, 1, &isnull), false, -1);
	SPI_finish();
	return receive_row(row, received);
}

static char *
text_argument(FunctionCallInfo fcinfo, int position)
{
	return PG_ARGISNULL(position) ? NULL : text_to_cstring(PG_GETARG_TEXT_PP(position));
}

Datum
acemq_test_read(PG_FUNCTION_ARGS)
{
	Received received;
	WireBytes properties = receive_argument(fcinfo, &received);
	Content content = {.body = wire_bytes("")};
	Datum values[4];
	TupleDesc desc;

	if (!PG_ARGISNULL(2) && PG_GETARG_BOOL(2))
		content_read(&received, &content);
	values[0] = message_value(&received, &content, text_argument(fcinfo, 1), false);
	values[1] = PointerGetDatum(cstring_to_text_with_len(properties.data, properties.len));
	values[2] = CStringGetTextDatum(content.problem != NULL ? content.problem : "");
	values[3] = BoolGetDatum(content.undecodable);
	(void) get_call_result_type(fcinfo, NULL, &desc);
	return HeapTupleGetDatum(heap_form_tuple(BlessTupleDesc(desc), values, (bool[4]){false}));
}

Datum
acemq_test_slip_step(PG_FUNCTION_ARGS)
{
	Received received;
	const char *problem;
	SlipStep *step;
	bytea *body = PG_ARGISNULL(4) ? NULL : PG_GETARG_BYTEA_PP(4);

	(void) receive_argument(fcinfo, &received);
	arg_not_null(fcinfo, 1, "queue");
	step = slip_step_read(&received, text_argument(fcinfo, 1), text_argument(fcinfo, 2), text_argument(fcinfo, 3),
	                      &problem);
	if (step == NULL)
		PG_RETURN_TEXT_P(cstring_to_text(problem));
	if (!PG_ARGISNULL(5))
		slip_step_forward(step,
		                  body != NULL ? (WireBytes){VARDATA_ANY(body), (int) VARSIZE_ANY_EXHDR(body)} : WIRE_ABSENT,
		                  text_argument(fcinfo, 5));
	PG_RETURN_NULL();
}

/* Is this the text of an acemq.ack that rolls its call back? */
static bool
is_refusal(const char *result)
{
	return result != NULL && result[0] == '(' && result[1] != ',' && strncmp(result, "(accept,", 8) != 0;
}

/* The query of acemq_test_run_as(), and what a commit would run after it.  NULL for a null result. */
static char *
run_query(FunctionCallInfo fcinfo)
{
	MemoryContext caller = CurrentMemoryContext;
	char *result = NULL;

	SPI_connect();
	if (SPI_execute_with_args(text_argument(fcinfo, 2), 1, &(Oid){message_type()}, &PG_GETARG_DATUM(3),
	                          PG_ARGISNULL(3) ? "n" : " ", false, 0) != SPI_OK_SELECT ||
	    SPI_processed != 1)
		elog(ERROR, "the query of a handler must return one row");
	result = SPI_getvalue(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1);
	if (result != NULL)
		result = MemoryContextStrdup(caller, result);
	if (!is_refusal(result))
		(void) SPI_execute("SET CONSTRAINTS ALL IMMEDIATE", false, 0);
	SPI_finish();
	return result;
}

/* As in a SECURITY DEFINER function, the query cannot change its role back.  Settings that it makes end with it. */
Datum
acemq_test_run_as(PG_FUNCTION_ARGS)
{
	OutboxContext inherited = {text_argument(fcinfo, 4), text_argument(fcinfo, 5), text_argument(fcinfo, 6),
	                           text_argument(fcinfo, 7)};
	const OutboxContext *outer = outbox_context();
	MemoryContext memory = CurrentMemoryContext;
	char *volatile result = NULL;
	AsOwner save;
	Oid role;
	bool read_only;

	refuse_if_relaying("acemq.test_drain()");
	/* The end of a drain, which only the plain install has to know of. */
	if (PG_ARGISNULL(2))
		PG_RETURN_NULL();
	arg_not_null(fcinfo, 0, "role");
	arg_not_null(fcinfo, 1, "path");
	role = get_role_oid(NameStr(*PG_GETARG_NAME(0)), false);
	compat_check_can_set_role(GetUserId(), role);

	GetUserIdAndSecContext(&save.user, &save.sec_context);
	save.guc_nest_level = NewGUCNestLevel();
	SetUserIdAndSecContext(role, save.sec_context | SECURITY_LOCAL_USERID_CHANGE);
	(void) set_config_option("search_path", text_argument(fcinfo, 1), PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true,
	                         0, false);
	outbox_context_set(&inherited);
	PG_TRY();
	{
		result = run_query(fcinfo);
	}
	PG_CATCH();
	{
		outbox_context_set(outer);
		MemoryContextSwitchTo(memory);
		(void) saga_note_error(CopyErrorData());
		PG_RE_THROW();
	}
	PG_END_TRY();
	outbox_context_set(outer);

	/* As in production, SET TRANSACTION READ ONLY also applies to the reply.  It ends with the subtransaction. */
	read_only = XactReadOnly;
	as_owner_end(&save);
	XactReadOnly = read_only;
	if (result == NULL)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(result));
}

/* Run a statement as the owner of its table. */
static void
write_table(const char *name, const char *statement)
{
	Relation table = our_table_open(name, RowExclusiveLock);
	AsOwner save;

	as_owner_begin_of(&save, table);
	table_close(table, NoLock);
	if (SPI_execute(statement, false, 0) < 0)
		elog(ERROR, "could not write table \"%s\"", name);
	as_owner_end(&save);
}

/* DELETE is quicker than TRUNCATE on small tables, and blocks no test that runs beside this one. */
Datum
acemq_test_reset(PG_FUNCTION_ARGS)
{
	static const char *const tables[] = {"outbox",       "idempotency",        "claim_check",     "saga_run",
	                                     "dead_letter",  "former_queue",       "former_consumer", "test_arrival",
	                                     "saga_failure", "idempotency_result", "state",           "repair"};

	PreventCommandIfReadOnly("acemq.test_reset()");
	SPI_connect();
	refuse_if_relaying("acemq.test_reset()");
	for (int i = 0; i < lengthof(tables); i++)
		write_table(tables[i], psprintf("DELETE FROM acemq.%s", tables[i]));

	/* No message is left in a consumer's old queue, nor the one at which it has stopped. */
	write_table("consumer", "UPDATE acemq.consumer SET moving_from = NULL WHERE moving_from IS NOT NULL");
	write_table("consumer", "UPDATE acemq.consumer SET stopped = NULL, skips = NULL, drain_failures = NULL"
	                        " WHERE num_nonnulls(stopped, skips, drain_failures) > 0");
	SPI_finish();
	wake_note_uncounted();
	PG_RETURN_VOID();
}
