/*
 * queues.c
 *		Keep the view acemq.queues up to date.
 *
 * The database lists the queues before each pass of the poller, and stores its
 * report afterwards.
 */
#include "queues.h"

#include "db/database.h"

static bool is_active;

/* If the list cannot be read, the old one serves for another pass. */
static void
update_list(void)
{
	PGresult *result = database_call("SELECT * FROM acemq._relay_queues()", 0, NULL);
	QueueName *names;

	if (result == NULL)
		return;
	names = palloc(PQntuples(result) * sizeof(QueueName));
	for (int row = 0; row < PQntuples(result); row++)
	{
		strlcpy(names[row].name, PQgetvalue(result, row, 0), sizeof(names[row].name));
		names[row].optional = result_int(result, row, 1, false);
	}
	poller_set_queues(names, PQntuples(result));
	PQclear(result);
}

void
queues_step(bool active)
{
	const char *report;

	is_active = active;
	if (!active)
	{
		poller_stop();
		return;
	}
	if (poller_is_due())
	{
		update_list();
		poller_begin_pass();
	}
	report = poller_step();
	if (report != NULL)
		PQclear(database_call("SELECT acemq._relay_queues_checked($1)" NO_FLUSH, 1, &report));
}

TimestampTz
queues_next_deadline(void)
{
	return is_active ? poller_next_deadline() : 0;
}
