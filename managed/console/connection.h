/*
 * connection.h
 *		One connection of the console to a database.  One thread at a time may use it.
 */
#ifndef ACEMQ_CONSOLE_CONNECTION_H
#define ACEMQ_CONSOLE_CONNECTION_H

#include "answers.h"
#include "files.h"

typedef struct ConsoleConnection
{
	const char *dbname;
	PGconn *conn;                    /* NULL while it is closed */
	CallFailure failure;             /* why the last function has failed */
	char warning[FAILURE_TEXT_SIZE]; /* the first warning of the last statement */
	double work_ms;                  /* how long the server has taken for that */
	double exchange_ms;              /* how long the last answer has taken */
} ConsoleConnection;

/* Connect unless it is open, and check that the database's acemq and the role suit the console. */
[[nodiscard]] extern bool connection_open(ConsoleConnection *connection);

extern void connection_close(ConsoleConnection *connection);

/* Run a statement in a transaction of its own, and never repeat it.  Returns its rows, or NULL. */
[[nodiscard]] extern PGresult *connection_run(ConsoleConnection *connection, const NamedStatement *statement, int count,
                                              const char *const *values);

#endif /* ACEMQ_CONSOLE_CONNECTION_H */
