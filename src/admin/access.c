/*
 * access.c
 *		acemq.grant_access() and acemq.revoke_access(): the rights of a duty.
 *
 * A duty is a list of functions, views and tables.  The lists are by name, so an
 * overload that a later version adds belongs to the duty of its name, and a
 * name this version does not have yet is passed over.
 *
 * And closing what an extension script has made: ALTER DEFAULT PRIVILEGES of whoever
 * runs it may have opened it to others.
 *
 * May depend on: as_owner.h, saved_plan.h, sql_args.h.
 */
#include "access.h"

#include "db/as_owner.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"

#include "catalog/namespace.h"
#include "catalog/pg_namespace.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

PG_FUNCTION_INFO_V1(acemq_grant_access);
PG_FUNCTION_INFO_V1(acemq_revoke_access);
PG_FUNCTION_INFO_V1(acemq_extension_updated);

#define DUTY_MAX_NAMES 40

typedef enum Right
{
	MAY_EXECUTE,
	MAY_WRITE,
	MAY_READ,
	RIGHTS
} Right;

static const char *const privileges[RIGHTS] = {"EXECUTE", "INSERT, UPDATE, DELETE", "SELECT"};

/* Who has this one has them all. */
static const char *const first_privilege[RIGHTS] = {"EXECUTE", "INSERT", "SELECT"};

typedef struct Duty
{
	const char *name;

	/* The first name of the first list is in no other duty's list for that right: who has it has the duty. */
	const char *objects[RIGHTS][DUTY_MAX_NAMES];
} Duty;

#define ACKS "accept", "retry", "reject", "park", "make_message"

/* clang-format off */
static const Duty duties[] = {
    {"producer",
     {[MAY_EXECUTE] = {"outbox_add", "outbox_add_bytes", "outbox_trigger", "outbox_cancel", "outbox_sweep",
                       "schedule_at", "schedule_in", "slip_start", "pipeline_start", "saga_start", "saga_wait",
                       "saga_cancel", "partition", "partitioned_routing_key", ACKS, "version"}}},
    {"consumer",
     {[MAY_EXECUTE] = {"consumer_create", "consumer_alter", "consumer_pause", "consumer_resume", "consumer_drop",
                       "consumer_seek", "slip", "saga_define", "saga_drop", ACKS, "version", "_consumer_stats",
                       "_saga_handle", "_saga_begin_step", "_saga_end_step"},
      [MAY_READ] = {"consumers", "sagas"}}},
    {"topology",
     {[MAY_EXECUTE] = {"declare_exchange", "declare_queue", "declare_stream", "declare_pipeline", "bind", "unbind",
                       "undeclare", "topology_wait", "version"},
      [MAY_READ] = {"topology"}}},
    {"requester",
     {[MAY_EXECUTE] = {"request", "request_bytes", "version"}}},
    {"stores",
     {[MAY_EXECUTE] = {"idempotency_claim", "idempotency_first_time", "idempotency_confirm", "idempotency_forget",
                       "idempotency_confirmed", "schema_register", "schema_latest", "schema_by_id", "schema_versions",
                       "claim_check_put", "claim_check_get", "claim_check_delete", "claim_check_encode",
                       "claim_check_decode", "claim_check_key", "partition", "partitioned_routing_key", "version"}}},
    {"operator",
     {[MAY_EXECUTE] = {"relay_pause", "relay_resume", "worker_restart", "outbox_cancel", "outbox_sweep",
                       "outbox_release", "outbox_release_all", "outbox_discard", "outbox_purge", "outbox_claim",
                       "outbox_mark_published", "outbox_mark_failed", "idempotency_purge", "schema_import",
                       "claim_check_purge", "consumer_pause", "consumer_resume", "queue_info", "peek", "replay", "slip",
                       "saga_wait", "saga_cancel", "saga_retry", "saga_purge", "doctor", "version", "_status",
                       "_metrics", "_consumer_stats"},
      [MAY_READ] = {"outbox_pending", "outbox_retired", "status", "metrics", "consumers", "topology", "sagas"}}},
    {"tester",
     {[MAY_EXECUTE] = {"test_messages", "test_reset", ACKS, "version"}}},
    {"tables",
     {[MAY_WRITE] = {"idempotency", "schema_registry", "schema_registry_seq"},
      [MAY_READ] = {"idempotency", "schema_registry", "schema_registry_seq"}}},
    /* What pg_extension_config_dump() is called for. */
    {"backup",
     {[MAY_READ] = {"identity", "outbox", "outbox_id_seq", "idempotency", "schema_registry", "schema_registry_seq",
                    "claim_check", "consumer", "consumer_position", "declaration", "saga", "saga_run"}}},
    /* The last one comes and goes together with all the others. */
    {"admin",
     {[MAY_EXECUTE] = {"grant_access", "revoke_access"}}}};
/* clang-format on */

static const Duty *const admin = &duties[lengthof(duties) - 1];

/* A function, table, view or sequence as GRANT names it. */
typedef struct Grantable
{
	char *name;
	Oid owner;
} Grantable;

/* The objects of that name, their owners, and whether that role was granted that privilege on them by name. */
static SavedPlan find_objects = {
    "SELECT o.name, o.owner,"
    " EXISTS (SELECT FROM aclexplode(o.acl) a WHERE a.grantee = $2 AND a.privilege_type = $3)"
    " FROM (SELECT 'FUNCTION ' || oid::regprocedure::text, proowner, proacl FROM pg_proc"
    " WHERE pronamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'acemq')"
    " AND proname = $1 AND prokind = 'f' AND $3 = 'EXECUTE'"
    " UNION ALL SELECT 'TABLE ' || oid::regclass::text, relowner, relacl FROM pg_class"
    " WHERE relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'acemq')"
    " AND relname = $1 AND relkind IN ('r', 'v', 'S') AND $3 <> 'EXECUTE') AS o (name, owner, acl)",
    3,
    {TEXTOID, OIDOID, TEXTOID}};

static const Duty *
duty_of(const char *name)
{
	StringInfoData valid;

	initStringInfo(&valid);
	for (int i = 0; i < lengthof(duties); i++)
	{
		if (pg_strcasecmp(duties[i].name, name) == 0)
			return &duties[i];
		appendStringInfo(&valid, "%s\"%s\"", i > 0 ? ", " : "", duties[i].name);
	}
	ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
	                errmsg("unrecognized value for argument \"access\": \"%s\"", name),
	                errhint("Valid values: %s.", valid.data)));
}

static void
look_for(const char *name, Right right, Oid role)
{
	Datum values[] = {CStringGetTextDatum(name), ObjectIdGetDatum(role), CStringGetTextDatum(first_privilege[right])};

	saved_plan_run_fresh(&find_objects, values, NULL, false);
}

static bool
has_name(const char *const *names, const char *name)
{
	for (int i = 0; i < DUTY_MAX_NAMES && names[i] != NULL; i++)
		if (strcmp(names[i], name) == 0)
			return true;
	return false;
}

static bool
role_has_duty(const Duty *duty, Oid role)
{
	Right right = 0;
	bool has = false;

	while (duty->objects[right][0] == NULL)
		right++;
	look_for(duty->objects[right][0], right, role);
	for (uint64 i = 0; i < SPI_processed; i++)
		has |= spi_bool(i, 3);
	SPI_freetuptable(SPI_tuptable);
	return has;
}

/* Does another duty that the role has need this right too? */
static bool
needed_elsewhere(const Duty *duty, Oid role, Right right, const char *name)
{
	for (int i = 0; i < lengthof(duties); i++)
		if (&duties[i] != duty && has_name(duties[i].objects[right], name) && role_has_duty(&duties[i], role))
			return true;
	return false;
}

/* Does the role need the schema without this duty?  The owner of the outbox does: our statements run in its place. */
static bool
needs_schema_without(const Duty *duty, Oid role)
{
	if (role == as_owner_role())
		return true;
	for (int i = 0; i < lengthof(duties); i++)
		if (&duties[i] != duty && role_has_duty(&duties[i], role))
			return true;
	return false;
}

static Oid
schema_owner(void)
{
	Oid schema = get_namespace_oid(ACEMQ_SCHEMA, false);
	HeapTuple tuple = SearchSysCache1(NAMESPACEOID, ObjectIdGetDatum(schema));
	Oid owner;

	if (!HeapTupleIsValid(tuple))
		elog(ERROR, "cache lookup failed for schema %u", schema);
	owner = ((Form_pg_namespace) GETSTRUCT(tuple))->nspowner;
	ReleaseSysCache(tuple);
	return owner;
}

/*
 * Each right is granted by the owner of its object: an administrator who has
 * given the tables away still has the functions and the schema.
 */
static void
change_right(bool grant, const char *privilege, const char *object, Oid owner, const char *role)
{
	char *statement = psprintf("%s %s ON %s %s %s", grant ? "GRANT" : "REVOKE", privilege, object,
	                           grant ? "TO" : "FROM", quote_identifier(role));
	Oid user;
	int sec_context;
	int result;

	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(owner, sec_context);
	result = SPI_execute(statement, false, 0);
	SetUserIdAndSecContext(user, sec_context);
	if (result < 0)
		elog(ERROR, "could not run \"%s\": %s", statement, SPI_result_code_string(result));
	pfree(statement);
}

/*
 * The result of a query does not survive the next one, so objects are copied
 * first.  `but_of`: an owner keeps its rights, since our statements run with them.
 */
static Grantable *
collect_objects(Oid but_of, int *count)
{
	int nfound = (int) SPI_processed;
	Grantable *objects = palloc(sizeof(Grantable) * Max(nfound, 1));
	bool isnull;

	*count = 0;
	for (int i = 0; i < nfound; i++)
	{
		Oid owner = DatumGetObjectId(spi_value(i, 2, &isnull));

		if (owner != but_of)
			objects[(*count)++] = (Grantable){spi_text(i, 1), owner};
	}
	return objects;
}

static void
change_rights(bool grant, const Duty *duty, Right right, Oid role, const char *role_name)
{
	for (int n = 0; n < DUTY_MAX_NAMES && duty->objects[right][n] != NULL; n++)
	{
		const char *name = duty->objects[right][n];
		Grantable *objects;
		int count;

		if (!grant && needed_elsewhere(duty, role, right, name))
			continue;
		look_for(name, right, role);
		objects = collect_objects(grant ? InvalidOid : role, &count);
		for (int i = 0; i < count; i++)
			change_right(grant, privileges[right], objects[i].name, objects[i].owner, role_name);
	}
}

static void
change_access(FunctionCallInfo fcinfo, bool grant)
{
	const char *role_name;
	const Duty *duty;
	Oid role;
	AsOwner save;

	arg_not_null(fcinfo, 0, "role");
	role_name = NameStr(*PG_GETARG_NAME(0));
	duty = duty_of(text_to_cstring(arg_text(fcinfo, 1, "access")));
	role = get_role_oid(role_name, false);
	PreventCommandIfReadOnly(grant ? "acemq.grant_access()"
	                               : "acemq.revoke_access()"); /* also if nothing is to be done */

	as_owner_begin(&save, AccessShareLock);
	SPI_connect();
	for (const Duty *part = duty == admin ? duties : duty; part <= duty; part++)
		for (Right right = 0; right < RIGHTS; right++)
			change_rights(grant, part, right, role, role_name);
	if (grant || !needs_schema_without(duty, role))
		change_right(grant, "USAGE", "SCHEMA " ACEMQ_SCHEMA, schema_owner(), role_name);
	SPI_finish();
	as_owner_end(&save);
}

/* ---- the end of an extension script ---- */

/*
 * The schema and what is in it, as GRANT names them.  $1 lists, as "catalog/oid",
 * those that were there before the script.
 */
#define WITH_OBJECTS                                                                                                   \
	"WITH object (key, kind, name, short_name, owner, acl) AS ("                                                       \
	"SELECT tableoid || '/' || oid, 'SCHEMA', nspname::text, nspname, nspowner, nspacl"                                \
	" FROM pg_namespace WHERE nspname = 'acemq'"                                                                       \
	" UNION ALL SELECT tableoid || '/' || oid, 'TABLE', oid::regclass::text, relname, relowner, relacl"                \
	" FROM pg_class WHERE relnamespace = 'acemq'::regnamespace AND relkind IN ('r', 'v', 'S')"                         \
	" UNION ALL SELECT tableoid || '/' || oid, 'ROUTINE', oid::regprocedure::text, proname, proowner, proacl"          \
	" FROM pg_proc WHERE pronamespace = 'acemq'::regnamespace"                                                         \
	" UNION ALL SELECT tableoid || '/' || oid, 'TYPE', oid::regtype::text, typname, typowner, typacl"                  \
	" FROM pg_type WHERE typnamespace = 'acemq'::regnamespace) "

/* PUBLIC keeps USAGE on the types, which gives no access to data. */
static const char *const close_new_objects = WITH_OBJECTS
    "SELECT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, name, string_agg(grantee, ', ')) FROM object,"
    " LATERAL (SELECT grantee::regrole::text FROM aclexplode(acl) WHERE grantee NOT IN (0, owner)"
    " UNION SELECT 'PUBLIC' WHERE kind <> 'TYPE') g WHERE key <> ALL ($1) GROUP BY kind, name";

/*
 * Of the set with functions $2 and readable tables $3.  A role must hold every old
 * object of the set: one that was granted a few of them by hand gains nothing.
 */
static const char *const extend_set = WITH_OBJECTS
    ", member AS (SELECT *, key = ANY ($1) AS is_old,"
    " CASE kind WHEN 'ROUTINE' THEN 'EXECUTE' ELSE 'SELECT' END AS privilege FROM object"
    " WHERE kind = 'ROUTINE' AND short_name = ANY ($2) OR kind = 'TABLE' AND short_name = ANY ($3)),"
    " holder AS (SELECT grantee FROM member, aclexplode(acl) WHERE is_old AND privilege_type = privilege"
    " AND grantee <> 0 GROUP BY grantee HAVING count(DISTINCT key) = (SELECT count(*) FROM member WHERE is_old)"
    " AND bool_or(short_name = COALESCE($2[1], $3[1])))"
    " SELECT format('GRANT %s ON %s %s TO %s', privilege, kind, name, grantee::regrole) FROM member, holder"
    " WHERE NOT is_old AND grantee <> owner";

/* Run the statements that a query returns.  Its arguments are text arrays. */
static void
run_each(const char *query, int nargs, Datum *arrays)
{
	Oid types[] = {TEXTARRAYOID, TEXTARRAYOID, TEXTARRAYOID};
	SPITupleTable *rows;

	if (SPI_execute_with_args(query, nargs, types, arrays, NULL, false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not run \"%s\"", query);
	rows = SPI_tuptable;
	for (uint64 i = 0; i < rows->numvals; i++)
		if (SPI_execute(SPI_getvalue(rows->vals[i], rows->tupdesc, 1), false, 0) != SPI_OK_UTILITY)
			elog(ERROR, "could not change privileges in schema \"%s\"", ACEMQ_SCHEMA);
}

void
access_close(void)
{
	Datum none = PointerGetDatum(construct_empty_array(TEXTOID));

	SPI_connect();
	run_each(close_new_objects, 1, &none);
	SPI_finish();
}

/* One list of a set as a text array. */
static Datum
names_array(const char *const *names)
{
	ArrayBuildState *array = initArrayResult(TEXTOID, CurrentMemoryContext, true);

	for (int i = 0; i < DUTY_MAX_NAMES && names[i] != NULL; i++)
		accumArrayResult(array, CStringGetTextDatum(names[i]), false, TEXTOID, CurrentMemoryContext);
	return makeArrayResult(array, CurrentMemoryContext);
}

/* acemq._extension_updated(old_objects text[]), which exists only during an update script. */
Datum
acemq_extension_updated(PG_FUNCTION_ARGS)
{
	Datum arrays[3] = {PG_GETARG_DATUM(0)};

	if (!creating_extension)
		elog(ERROR, "function can only be called from an extension script");
	SPI_connect();
	run_each(close_new_objects, 1, arrays);

	/*
	 * A GRANT in an extension script records the object's whole ACL as its initial
	 * privileges, which pg_dump leaves out.  Users' privileges must be dumped.
	 * After an error the script's caller clears the flag anyway.
	 */
	creating_extension = false;
	for (int i = 0; i < lengthof(duties); i++)
	{
		arrays[1] = names_array(duties[i].objects[MAY_EXECUTE]);
		arrays[2] = names_array(duties[i].objects[MAY_READ]);
		run_each(extend_set, lengthof(arrays), arrays);
	}
	/* As in sql/90_grants.sql. */
	change_right(true, "USAGE", "SCHEMA " ACEMQ_SCHEMA, GetUserId(), "pg_database_owner");
	change_right(true, "SELECT", "SEQUENCE " ACEMQ_SCHEMA ".outbox_id_seq", GetUserId(), "pg_database_owner");
	creating_extension = true;
	SPI_finish();
	PG_RETURN_VOID();
}

Datum
acemq_grant_access(PG_FUNCTION_ARGS)
{
	change_access(fcinfo, true);
	PG_RETURN_VOID();
}

Datum
acemq_revoke_access(PG_FUNCTION_ARGS)
{
	change_access(fcinfo, false);
	PG_RETURN_VOID();
}
