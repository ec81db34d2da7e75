/*
 * access.c
 *		acemq.grant_access() and acemq.revoke_access(): the rights of a duty.
 *
 * A duty is a list of functions, views and tables.  The lists are by name, so an
 * overload that a later version adds belongs to the duty of its name, and a
 * name this version does not have yet is passed over.
 *
 * And closing what CREATE EXTENSION has made: ALTER DEFAULT PRIVILEGES of whoever
 * creates it may have opened it to others.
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
#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/syscache.h"

PG_FUNCTION_INFO_V1(acemq_grant_access);
PG_FUNCTION_INFO_V1(acemq_revoke_access);

#define DUTY_MAX_NAMES 24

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

static const Duty duties[] = {
    {"producer",
     {[MAY_EXECUTE] = {"outbox_add", "outbox_cancel", "outbox_sweep", "schedule_at", "schedule_in", "partition",
                       "partitioned_routing_key", "version"}}},
    {"stores",
     {[MAY_EXECUTE] = {"idempotency_claim", "idempotency_first_time", "idempotency_confirm", "idempotency_forget",
                       "idempotency_confirmed", "schema_register", "schema_latest", "schema_by_id", "schema_versions",
                       "claim_check_put", "claim_check_get", "claim_check_delete", "claim_check_encode",
                       "claim_check_decode", "claim_check_key", "partition", "partitioned_routing_key", "version"}}},
    {"operator",
     {[MAY_EXECUTE] = {"relay_pause", "relay_resume", "worker_restart", "outbox_cancel", "outbox_sweep",
                       "outbox_release", "outbox_release_all", "outbox_discard", "outbox_purge", "outbox_claim",
                       "outbox_mark_published", "outbox_mark_failed", "idempotency_purge", "schema_import",
                       "claim_check_purge", "doctor", "version", "_status", "_metrics"},
      [MAY_READ] = {"outbox_pending", "outbox_retired", "status", "metrics"}}},
    {"tables",
     {[MAY_WRITE] = {"idempotency", "schema_registry", "schema_registry_seq"},
      [MAY_READ] = {"idempotency", "schema_registry", "schema_registry_seq"}}},
    /* What sql/80_dump.sql names. */
    {"backup",
     {[MAY_READ] = {"identity", "outbox", "outbox_id_seq", "idempotency", "schema_registry", "schema_registry_seq",
                    "claim_check"}}}};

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
		if (strcmp(duties[i].name, name) == 0)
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
	for (Right right = 0; right < RIGHTS; right++)
		change_rights(grant, duty, right, role, role_name);
	if (grant || !needs_schema_without(duty, role))
		change_right(grant, "USAGE", "SCHEMA " ACEMQ_SCHEMA, schema_owner(), role_name);
	SPI_finish();
	as_owner_end(&save);
}

/* Every role that has any right on the schema or on what is in it, and owns neither. */
static SavedPlan find_grantees = {
    "SELECT DISTINCT pg_get_userbyid(a.grantee)::text"
    " FROM (SELECT nspowner, nspacl FROM pg_namespace WHERE nspname = 'acemq'"
    " UNION ALL SELECT relowner, relacl FROM pg_class"
    " WHERE relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'acemq')"
    " UNION ALL SELECT proowner, proacl FROM pg_proc"
    " WHERE pronamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'acemq')"
    " UNION ALL SELECT typowner, typacl FROM pg_type"
    " WHERE typnamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'acemq')) AS o (owner, acl),"
    " aclexplode(o.acl) a WHERE a.grantee <> 0 AND a.grantee <> o.owner",
    0,
    {0}};

void
access_close(void)
{
	static const char *const objects[] = {"SCHEMA " ACEMQ_SCHEMA, "ALL TABLES IN SCHEMA " ACEMQ_SCHEMA,
	                                      "ALL SEQUENCES IN SCHEMA " ACEMQ_SCHEMA,
	                                      "ALL ROUTINES IN SCHEMA " ACEMQ_SCHEMA, "TYPE " ACEMQ_SCHEMA ".claim"};
	int count;
	char **roles;

	SPI_connect();
	saved_plan_run_fresh(&find_grantees, NULL, NULL, false);
	count = (int) SPI_processed;
	roles = palloc(sizeof(char *) * Max(count, 1));
	for (int i = 0; i < count; i++)
		roles[i] = spi_text(i, 1);
	for (int i = 0; i < count; i++)
		for (int n = 0; n < lengthof(objects); n++)
			change_right(false, "ALL", objects[n], GetUserId(), roles[i]);
	SPI_finish();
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
