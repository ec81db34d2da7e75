/*
 * declarations.c
 *		Apply the rows of acemq.declaration to the broker.
 *
 * The database turns declarations into requests.  A pass sends them one at a
 * time, on a connection of its own because some bad ones close it, and then
 * records the answers.  The database also repairs what a slow pass has undone
 * of another relay's work: see acemq.binding_request.
 */
#include "declarations.h"

#include "base/backoff.h"
#include "database.h"
#include "link/link.h"

#define CHANNEL        BROKER_CHANNEL_MAIN
#define RETRY_FIRST_MS 1000
#define RETRY_MAX_MS   60000
/* A request that stays unanswered so often counts as refused, or it would hold the relay for ever. */
#define MAX_LOSSES 2
/* An older pass starts again, because the database remembers its requests for only an hour. */
#define PASS_MAX_MS (30 * 60 * 1000)

/* The result of acemq._relay_declarations(). */
enum
{
	COL_REVISION,
	COL_METHOD,
	COL_NAME,
	COL_SOURCE,
	COL_ROUTING_KEY,
	COL_ARGUMENTS,
	COL_TO_EXCHANGE
};

static struct
{
	Link *link;
	MemoryContext context; /* of the pass */
	bool requested;
	bool all;
	bool holds_claims;    /* the pass was requested, not just a retry */
	TimestampTz retry_at; /* of all declarations, which also brings back what somebody has deleted */
	int refused_passes;
	PGresult *drops; /* the exchanges that drop unroutable messages; NULL: not read yet */

	PGresult *requests; /* NULL: no pass is under way */
	TimestampTz expires_at;
	int next;
	int losses;
	bool refused;
	StringInfo revisions;
	StringInfo errors;
} applier;

void
topology_init(MemoryContext parent, AcemqSlot *slot)
{
	applier.link = link_create(parent, slot, LINK_TOPOLOGY);
	applier.context = AllocSetContextCreate(parent, "declarations", ALLOCSET_SMALL_SIZES);
}

void
declarations_request(bool all)
{
	applier.requested = true;
	applier.all |= all;
	link_try_now(applier.link);
}

bool
topology_is_pending(void)
{
	return applier.requested || applier.holds_claims;
}

const char *
declarations_problem(void)
{
	return link_problem(applier.link);
}

void
declarations_forget_drops(void)
{
	PQclear(applier.drops);
	applier.drops = NULL;
}

/* One round trip serves all the returns of a batch.  In doubt the message is kept. */
bool
topology_drops_unroutable(const char *exchange)
{
	if (applier.drops == NULL)
		applier.drops = database_call("SELECT name FROM acemq.topology"
		                              " WHERE kind = 'exchange' AND definition ->> 'unroutable' = 'drop'",
		                              0, NULL);
	for (int row = 0; row < PQntuples(applier.drops); row++)
		if (strcmp(PQgetvalue(applier.drops, row, 0), exchange) == 0)
			return true;
	return false;
}

static bool
begin_pass(void)
{
	MemoryContext caller;

	applier.expires_at = after_ms(PASS_MAX_MS);
	applier.requests = database_call("SELECT *" NO_FLUSH " FROM acemq._relay_declarations($1)", 1,
	                                 (const char *[]){applier.all || !applier.requested ? "t" : "f"});
	if (applier.requests == NULL)
		return false;
	applier.holds_claims = applier.requested;
	applier.requested = applier.all = applier.refused = false;
	applier.next = applier.losses = 0;
	caller = MemoryContextSwitchTo(applier.context);
	applier.revisions = array_create();
	applier.errors = array_create();
	MemoryContextSwitchTo(caller);
	return true;
}

static const char *
request_text(int column)
{
	return PQgetvalue(applier.requests, applier.next, column);
}

/* Send the current request, or look for its answer if it was sent. */
static BrokerRequest
poll_request(BrokerConn *conn, BrokerDenial *denial)
{
	WireTable arguments = {0};
	const char *problem = result_fields(applier.requests, applier.next, COL_ARGUMENTS, &arguments);
	const char *method = request_text(COL_METHOD);
	BrokerBinding binding = {request_text(COL_NAME), request_text(COL_SOURCE), request_text(COL_ROUTING_KEY),
	                         &arguments, result_int(applier.requests, applier.next, COL_TO_EXCHANGE, false)};

	if (problem != NULL)
	{
		snprintf(denial->text, sizeof(denial->text), "invalid arguments: %s", problem);
		return BROKER_DENIED;
	}
	if (broker_request_deadline(conn) == 0 && !broker_channel_is_open(conn, CHANNEL) &&
	    !broker_open_channel(conn, CHANNEL))
		return BROKER_REQUEST_LOST;
	if (strcmp(method, "exchange") == 0)
		return broker_declare_exchange_with(conn, CHANNEL, request_text(COL_NAME), request_text(COL_SOURCE), &arguments,
		                                    denial);
	if (strcmp(method, "queue") == 0)
		return broker_ensure_queue(conn, CHANNEL, request_text(COL_NAME), &arguments, denial);
	return (strcmp(method, "bind") == 0 ? broker_bind : broker_unbind)(conn, CHANNEL, &binding, denial);
}

/* `error` is empty if the request succeeded. */
static void
answered(const char *error)
{
	if (error[0] != '\0' && applier.holds_claims)
		log_line("the broker refused a declaration: %s", error);
	array_add_text(applier.revisions, request_text(COL_REVISION));
	array_add_text(applier.errors, error);
	applier.refused |= error[0] != '\0';
	applier.next++;
	applier.losses = 0;
}

/* False: it waits for the broker. */
static bool
apply_next(BrokerConn *conn)
{
	BrokerDenial denial;
	BrokerEvent event;
	BrokerRequest result;

	broker_pump(conn);
	while (broker_next_event(conn, &event))
		continue;
	result = poll_request(conn, &denial);
	if (result == BROKER_PENDING || result == BROKER_REQUEST_BLOCKED)
		return false;
	if (result != BROKER_REQUEST_LOST)
	{
		answered(result == BROKER_DENIED ? denial.text : "");
		return true;
	}
	if (broker_blames_us(broker_lost_code(conn)) || ++applier.losses >= MAX_LOSSES)
		answered(broker_lost_reason(conn));
	link_drop(applier.link, NULL, false);
	return true;
}

/* End the pass.  Whatever is not recorded stays pending, and the next claim says so. */
void
topology_shutdown(void)
{
	link_drop(applier.link, NULL, true);
	PQclear(applier.requests);
	applier.requests = NULL;
	applier.holds_claims = false;
	MemoryContextReset(applier.context);
}

static void
finish_pass(void)
{
	PQclear(database_call("SELECT acemq._relay_declared($1, $2)" NO_FLUSH, 2,
	                      (const char *[]){applier.revisions->data, applier.errors->data}));
	applier.refused_passes = applier.holds_claims ? 1 : applier.refused_passes + 1;
	applier.retry_at = after_ms(applier.refused ? backoff_delay_ms(applier.refused_passes, RETRY_FIRST_MS, RETRY_MAX_MS)
	                                            : RETRY_MAX_MS);
	topology_shutdown();
}

bool
topology_step(void)
{
	TimestampTz now = GetCurrentTimestamp();

	if (applier.requests != NULL && now >= applier.expires_at)
	{
		topology_shutdown();
		declarations_request(true);
	}
	if (applier.requests == NULL)
		return (applier.requested || now >= applier.retry_at) && begin_pass();
	if (applier.next < PQntuples(applier.requests))
		return link_ensure(applier.link, now) && apply_next(link_conn(applier.link));
	finish_pass();
	return true;
}

pgsocket
topology_socket(void)
{
	return link_socket(applier.link);
}
