/*
 * testing.c
 *		acemq.test_messages() and acemq.test_reset(), for an application's own tests.
 */
#include "base/acemq.h"

#include "base/utf8.h"
#include "config/broker_url.h"
#include "config/guc.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "db/store_table.h"
#include "message/content.h"
#include "outbox/identity.h"
#include "outbox/outbox_table.h"
#include "shared/shmem.h"
#include "shared/wake.h"
#include "wire/envelope.h"

#include "access/table.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_test_messages);
PG_FUNCTION_INFO_V1(acemq_test_reset);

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

/* A paused database is refused too: its messages are real.  SPI is connected. */
static void
refuse_if_relaying(const char *function)
{
	AsOwner save;
	bool fenced;

	store_table_as_owner(&store_identity, AccessShareLock, &save);
	fenced = identity_read().fenced;
	as_owner_end(&save);
	if (!fenced && is_set_to_relay())
		ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
		                errmsg("%s cannot be used in a database that relays", function),
		                errhint("For a test database, run ALTER DATABASE ... SET acemq.url = '', call "
		                        "acemq.worker_restart() and reconnect.")));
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

/* By way of the wire format, so that a test sees what a handler would. */
static Datum
row_as_message(Datum row)
{
	WireBytes properties = bytes_column(row, "properties");
	Received received;

	received_read(&received, text_column(row, "exchange"), text_column(row, "routing_key"),
	              properties.data != NULL ? properties : encode_properties(row), bytes_column(row, "body"));
	return message_value(&received, NULL, NULL, false);
}

Datum
acemq_test_messages(PG_FUNCTION_ARGS)
{
	static SavedPlan read_outbox = {
	    "SELECT m FROM (SELECT id, message_id, exchange, routing_key, type, version, correlation_id, causation_id,"
	    " origin, reply_to, created_at, headers, content_type, persistent, COALESCE(priority, -1) AS priority,"
	    " expiration::text, properties, body FROM acemq.outbox"
	    " WHERE (message_id, exchange, routing_key, body) IS NOT NULL) m ORDER BY id",
	    0,
	    {0}};
	SPITupleTable *rows;
	AsOwner save;
	bool isnull;

	InitMaterializedSRF(fcinfo, 0);
	SPI_connect();
	refuse_if_relaying("acemq.test_messages()");
	as_owner_begin(&save, AccessShareLock);
	outbox_table_lock_columns(NoLock);
	saved_plan_run(&read_outbox, NULL, NULL);
	as_owner_end(&save);
	rows = SPI_tuptable;
	for (uint64 i = 0; i < rows->numvals; i++)
		result_add_row(fcinfo, row_as_message(SPI_getbinval(rows->vals[i], rows->tupdesc, 1, &isnull)));
	SPI_finish();
	return (Datum) 0;
}

/* DELETE is quicker than TRUNCATE on small tables, and blocks no test that runs beside this one. */
static void
delete_rows(const char *name)
{
	Relation table;
	AsOwner save;

	/* It may be missing until the extension is updated. */
	if (!our_table_exists(name))
		return;
	table = our_table_open(name, RowExclusiveLock);
	as_owner_begin_of(&save, table);
	table_close(table, NoLock);
	if (SPI_execute(psprintf("DELETE FROM acemq.%s", name), false, 0) < 0)
		elog(ERROR, "could not delete from table \"%s\"", name);
	as_owner_end(&save);
}

Datum
acemq_test_reset(PG_FUNCTION_ARGS)
{
	static const char *const tables[] = {"outbox", "idempotency", "claim_check", "saga_run", "dead_letter"};

	PreventCommandIfReadOnly("acemq.test_reset()");
	SPI_connect();
	refuse_if_relaying("acemq.test_reset()");
	for (int i = 0; i < lengthof(tables); i++)
		delete_rows(tables[i]);
	SPI_finish();
	wake_note_uncounted();
	PG_RETURN_VOID();
}
