/*
 * outbox_watch.c
 *		How an idle sender learns of new messages.
 *
 * It polls, which costs a fraction of a claim.  A poll that finds nothing also asks the next
 * writer for a notification (sql/plain/outbox/hints.sql).  That is only a hint: it ends the
 * pause, and the polls go on whether or not it comes.
 *
 * Any role can notify, so only one notification counts for each request.
 */
#include "outbox_watch.h"

#include "claim_timer.h"
#include "db/database.h"

/* A request outlasts the poll interval by so much, because the next poll can be late. */
#define REQUEST_MARGIN_MS 100

typedef enum HintState
{
	HINT_NOT_REQUESTED,
	HINT_REQUESTED,
	HINT_RECEIVED
} HintState;

static struct
{
	int request_ms; /* 0: hints are turned off */
	HintState hint;
	int64 quiet; /* from the last poll; only the database reads it */
} watch;

void
outbox_watch_init(int poll_ms, bool wants_hints)
{
	watch.request_ms = wants_hints ? poll_ms + REQUEST_MARGIN_MS : 0;
}

bool
outbox_watch_poll(const char *bookmark, bool *has_work)
{
	int request_ms;
	PGresult *result;

	*has_work = watch.hint == HINT_RECEIVED;
	watch.hint = HINT_NOT_REQUESTED;
	if (*has_work)
		return true;

	request_ms = watch.request_ms > 0 && database_listen() ? watch.request_ms : 0;
	(void) database_take_notifications(); /* the poll sees their messages */
	result = database_call("SELECT * FROM acemq._relay_poll($1, $2, $3)", 3,
	                       (const char *[]){bookmark, psprintf("%d", request_ms), psprintf(INT64_FORMAT, watch.quiet)});
	if (result == NULL)
		return false;
	*has_work = result_int(result, 0, 0, true);
	watch.quiet = result_int(result, 0, 1, 0);
	if (request_ms > 0 && !*has_work)
		watch.hint = HINT_REQUESTED;
	PQclear(result);
	return true;
}

pgsocket
outbox_watch_socket(void)
{
	return watch.hint == HINT_REQUESTED ? database_listening_socket() : PGINVALID_SOCKET;
}

void
outbox_watch_step(void)
{
	if (watch.hint == HINT_REQUESTED && database_take_notifications())
	{
		watch.hint = HINT_RECEIVED;
		claim_timer_note_work();
	}
}
