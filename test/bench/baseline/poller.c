/*
 * poller.c
 *		The outbox relay that a user would write with libpq and rabbitmq-c: take
 *		some rows, publish them, wait for the confirms, commit.
 */
#include "bench.h"

#include <stdio.h>

/* Send the rows of hand_written, `burst` in a transaction, until there are none. */
void
run_poller(void)
{
	PGconn *database = database_connect();
	Publisher publisher;
	char sql[512];
	int rows;

	snprintf(sql, sizeof(sql),
	         "SET enable_seqscan = off; PREPARE take AS DELETE FROM hand_written WHERE id = ANY (ARRAY("
	         "SELECT id FROM hand_written ORDER BY id LIMIT %d FOR UPDATE SKIP LOCKED))"
	         " RETURNING convert_from(body, 'UTF8')",
	         options.burst);
	database_run(database, sql);
	publisher_open(&publisher);
	database_run(database, "BEGIN");
	do
	{
		/* The commit of the previous rows needs no round trip of its own. */
		PGresult *result = PQexec(database, "COMMIT AND CHAIN; EXECUTE take");

		if (PQresultStatus(result) != PGRES_TUPLES_OK)
			die("%s", PQerrorMessage(database));
		rows = PQntuples(result);
		for (int row = 0; row < rows; row++)
			publish(&publisher, PQgetvalue(result, row, 0), PQgetlength(result, row, 0));
		while (in_flight(&publisher) > 0)
			take_confirms(&publisher, true);
		PQclear(result);
	} while (rows > 0);
	amqp_connection_close(publisher.connection, AMQP_REPLY_SUCCESS);
	PQfinish(database);
}
