/*
 * schema_watch.c
 *		Noticing DDL, without the event triggers that a managed server refuses.
 *
 * The database gives two checksums of its catalogs.  One tells whether a failed
 * call may have met a migration.  The other covers what a session never reads
 * again: PL/pgSQL keeps the types of its variables, and the role's settings
 * apply only at login.
 */
#include "schema_watch.h"

/* The checksums read the catalogs, so large ones are read less often. */
#define LOOK_EVERY_MS 50
#define PAUSE_FACTOR  20

enum
{
	COL_DDL,
	COL_SESSION,
	COL_BEGAN_AT,
	COL_ENDED_AT
};

static Schema schema;
static int64 session_checksum;
static TimestampTz look_at;

Schema
schema_take(const PGresult *result, int column, bool outdated)
{
	TimestampTz ended_at = result_int(result, 0, column + COL_ENDED_AT, 0);
	int64 took_ms = (ended_at - result_int(result, 0, column + COL_BEGAN_AT, 0)) / 1000;
	int64 checksum = result_int(result, 0, column + COL_SESSION, 0);

	if (outdated || (look_at != 0 && checksum != session_checksum))
		schema.outdated_at = ended_at;
	session_checksum = checksum;
	schema.ddl = result_int(result, 0, column + COL_DDL, 0);
	look_at = after_ms(Max(LOOK_EVERY_MS, PAUSE_FACTOR * took_ms));
	return schema;
}

Schema
schema_recent(void)
{
	PGresult *result;
	const char *error;

	if (GetCurrentTimestamp() >= look_at &&
	    database_try(&(Statement){"SELECT * FROM acemq._consume_schema()"}, 1, &result, &error) == STORE_DONE)
	{
		(void) schema_take(result, 0, false);
		PQclear(result);
	}
	return schema;
}
