/*
 * access.c
 *		Privileges on the objects that an extension script has just created.
 *
 * The sets are defined in sql/86_access.sql.  Released scripts call this code
 * before those functions exist, so it uses their embedded text (sql/embed.awk).
 */
#include "access.h"

#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "executor/spi.h"
#include "utils/array.h"

PG_FUNCTION_INFO_V1(acemq_extension_updated);

extern const char sql_grantable_objects[];
extern const char sql_privilege_sets[];

/* Undoes ALTER DEFAULT PRIVILEGES too.  PUBLIC keeps USAGE on the types, which gives no access to data. */
static const char *const close_new_objects =
    "SELECT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, name, string_agg(grantee, ', ')) FROM objects,"
    " LATERAL (SELECT grantee::regrole::text FROM aclexplode(acl) WHERE grantee NOT IN (0, owner)"
    " UNION SELECT 'PUBLIC' WHERE kind <> 'TYPE') g WHERE key <> ALL ($1) GROUP BY kind, name";

/* A role must hold every old object of a set: one that was granted a few of them by hand gains nothing. */
static const char *const extend_sets =
    ", members AS (SELECT *, key = ANY ($1) AS is_old FROM sets JOIN objects USING (member)"
    " WHERE (privilege = 'EXECUTE') = (kind = 'ROUTINE')),"
    " holders AS (SELECT access, grantee FROM members m, aclexplode(acl)"
    " WHERE is_old AND starts_with(privilege, privilege_type) AND grantee <> 0 GROUP BY access, grantee"
    " HAVING count(DISTINCT (key, privilege)) = (SELECT count(*) FROM members WHERE is_old AND access = m.access)"
    " AND bool_or(is_marker))"
    " SELECT format('GRANT %s ON %s %s TO %s', privilege, kind, name, grantee::regrole)"
    " FROM members JOIN holders USING (access) WHERE NOT is_old AND grantee <> owner"
    /* As in sql/90_grants.sql. */
    " UNION ALL VALUES ('GRANT USAGE ON SCHEMA acemq TO pg_database_owner'),"
    " ('GRANT SELECT ON SEQUENCE acemq.outbox_id_seq TO pg_database_owner')";

/* Run the statements that a query returns.  Its $1 lists the keys of the objects that predate the script. */
static void
run_each(const char *query, Datum old_objects)
{
	char *whole = psprintf("WITH objects AS (%s), sets AS (%s) %s", sql_grantable_objects, sql_privilege_sets, query);
	Oid type = TEXTARRAYOID;
	SPITupleTable *rows;

	SPI_connect();
	if (SPI_execute_with_args(whole, 1, &type, &old_objects, NULL, false, 0) != SPI_OK_SELECT)
		elog(ERROR, "could not run \"%s\"", query);
	rows = SPI_tuptable;
	for (uint64 i = 0; i < rows->numvals; i++)
		if (SPI_execute(SPI_getvalue(rows->vals[i], rows->tupdesc, 1), false, 0) != SPI_OK_UTILITY)
			elog(ERROR, "could not change privileges in schema \"%s\"", ACEMQ_SCHEMA);
	SPI_finish();
}

void
access_close(void)
{
	run_each(close_new_objects, PointerGetDatum(construct_empty_array(TEXTOID)));
}

/* acemq._extension_updated(old_objects text[]), which exists only during an update script. */
Datum
acemq_extension_updated(PG_FUNCTION_ARGS)
{
	if (!creating_extension)
		elog(ERROR, "function can only be called from an extension script");
	run_each(close_new_objects, PG_GETARG_DATUM(0));

	/*
	 * A GRANT in an extension script records the object's whole ACL as its initial
	 * privileges, which pg_dump leaves out.  Users' privileges must be dumped.
	 * After an error the script's caller clears the flag anyway.
	 */
	creating_extension = false;
	run_each(extend_sets, PG_GETARG_DATUM(0));
	creating_extension = true;
	PG_RETURN_VOID();
}
