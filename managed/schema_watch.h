/*
 * schema_watch.h
 *		Noticing DDL, without the event triggers that a managed server refuses.
 */
#ifndef ACEMQ_SCHEMA_WATCH_H
#define ACEMQ_SCHEMA_WATCH_H

#include "database.h"

typedef struct Schema
{
	int64 ddl;               /* changes with any DDL */
	TimestampTz outdated_at; /* by the server's clock: older sessions must call no handler; 0: any may */
} Schema;

/* As of a moment ago.  It asks the database if it has not lately. */
extern Schema schema_recent(void);

/* Take the columns of acemq._consume_schema(), which begin at this one.  With `outdated`, retire all sessions. */
extern Schema schema_take(const PGresult *result, int column, bool outdated);

#endif /* ACEMQ_SCHEMA_WATCH_H */
