/*
 * database.h
 *		Calls of the SQL functions in sql/common/relay_program.sql, and their results.
 */
#ifndef ACEMQ_DATABASE_H
#define ACEMQ_DATABASE_H

#include "runtime.h"

#include "lib/stringinfo.h"
#include "libpq-fe.h"

#include "wire/wire_fields.h"

/* False: the connection string is malformed. */
extern bool database_init(const char *dbname);
extern void database_close(void);
/* From now on no call waits longer than a few seconds.  Async-signal-safe. */
extern void database_hurry(void);

/*
 * Run one statement in a transaction of its own, connecting first if needed.
 * Returns its rows in binary format, to be freed with PQclear().  NULL: it may
 * or may not have committed, and the reason has been logged.
 */
extern PGresult *database_call(const char *sql, int count, const char *const *values);
/* After a failure, calls fail at once for a moment.  This exempts the next one. */
extern void database_try_now(void);

/* Ends a SELECT list whose commit may be lost.  The next claim flushes it before more is sent. */
#define NO_FLUSH ", pg_catalog.set_config('synchronous_commit', 'off', true)"

/* Why and when a call last failed; "" and 0 if none has. */
extern const char *database_last_problem(TimestampTz *time);

/* A palloc'd, terminated copy of a text or bytea value, or NULL. */
extern char *result_text(const PGresult *result, int row, int column);
/* A boolean, integer or timestamp. */
extern int64 result_int(const PGresult *result, int row, int column, int64 if_null);
/* Append the members of a jsonb object by the rules of header_json.h.  Returns NULL, or what is wrong with it. */
extern const char *result_fields(const PGresult *result, int row, int column, WireTable *table);

/* Build an array literal, which is complete after each call. */
extern StringInfo array_create(void);
extern void array_add_int(StringInfo array, int64 value);
extern void array_add_text(StringInfo array, const char *value);

#endif /* ACEMQ_DATABASE_H */
