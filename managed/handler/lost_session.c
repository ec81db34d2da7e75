/*
 * lost_session.c
 *		Whether a handler has ended its session, or an outage has.
 *
 * A message that ends its session five times is parked, but any number of restarts and
 * failovers must cost a slow message nothing.  So a handler is blamed only on evidence,
 * which the program's other connection collects once the database answers again:
 *
 *	The backend was killed		It fell silent, and the server has crashed.  A bystander of a
 *								crash is warned first.
 *	The backend has exited		It sent an error, and the server and the other connection have
 *								gone on.  A shutdown sends the same error.
 *
 * A server that vanishes as a whole leaves no evidence.
 */
#include "lost_session.h"

/* A shutdown or a crash takes a moment to reach all backends. */
#define SPREAD_MS 250

/* The postmaster outlives a crash, unless restart_after_crash is off.  The recovery resets the statistics. */
#define HISTORY "SELECT pg_catalog.pg_postmaster_start_time() = $1, stats_reset > $2 FROM pg_catalog.pg_stat_bgwriter"

enum
{
	COL_IS_SAME_SERVER,
	COL_HAS_RECOVERED
};

static bool
has_exited_alone(const LostSession *session, const PGresult *history)
{
	TimestampTz failed_at;

	(void) database_last_problem(&failed_at);
	return result_int(history, 0, COL_IS_SAME_SERVER, false) && failed_at < session->sent_at;
}

/* Behind a pooler, the other connection gets no warning. */
static bool
has_server_crashed(const LostSession *session, const PGresult *history)
{
	return database_warned_of_crash_at() >= session->sent_at ||
	       (result_int(history, 0, COL_IS_SAME_SERVER, false) && result_int(history, 0, COL_HAS_RECOVERED, false));
}

LossCause
lost_session_explain(const LostSession *session)
{
	Statement statement = {HISTORY, 2, {parameter_int(session->server), parameter_int(session->began_at)}};
	PGresult *history;
	const char *error;
	StoreResult outcome;
	bool is_to_blame;

	if (session->was_warned || database_is_hurried())
		return LOSS_BY_OUTAGE;
	if (!has_passed(session->lost_at, SPREAD_MS))
		return LOSS_UNEXPLAINED;
	outcome = database_try(&statement, 1, &history, &error);
	if (outcome != STORE_DONE)
		return outcome == STORE_LATER ? LOSS_UNEXPLAINED : LOSS_BY_OUTAGE;
	is_to_blame = session->was_told ? has_exited_alone(session, history) : has_server_crashed(session, history);
	PQclear(history);
	return is_to_blame ? LOSS_BY_HANDLER : LOSS_BY_OUTAGE;
}
