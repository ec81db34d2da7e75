/*
 * relay_routes.c
 *		The share of the window for all ordering keys on one route.
 *
 * A route is an exchange and a routing key.  Each ordering key has only one row
 * in flight, but many keys on a route that is slow or failing would fill the
 * window, and then memory.  So a route gets only a share of the window.  While it
 * lags, its other lanes return their rows to the table and wait in a list, so
 * that the scans get past them.  The route's outcomes resume them.
 */
#include "relay_routes.h"

#include "common/hashfn.h"

#include "config/guc.h"
#include "topology/applier.h"

#define STALLED_US (RELAY_STALLED_MS * 1000)
/* Resumed lanes queue up with all others to be read. */
#define RESUMED_PER_CHECK 64

/* It exists while it has rows in flight or lanes that wait, and until the next check. */
typedef struct Route
{
	uint64 hash; /* hash key: must be first */
	int in_flight;
	bool was_refused; /* its last outcome */
	bool was_late;
	TimestampTz progress_at; /* of that outcome, or of the first publish after a pause */
	dlist_head lanes;        /* Lane.left */
} Route;

static HTAB *routes;
static TimestampTz check_at;

void
routes_reset(void)
{
	HASHCTL control = {.keysize = sizeof(uint64), .entrysize = sizeof(Route), .hcxt = relay.context};

	hash_destroy(routes);
	routes = hash_create("acemq routes", 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

static uint64
hash_name(const char *name, uint64 seed)
{
	return hash_bytes_extended((const unsigned char *) name, (int) strlen(name), seed);
}

/* NULL also for a row without an ordering key, whose lane has a share of its own. */
static Route *
find_route(const OutboxRow *row, HASHACTION action)
{
	uint64 hash;
	Route *route;
	bool found;

	if (row->ordering_key == NULL)
		return NULL;
	hash = hash_name(row_wire_routing_key(row), hash_name(row_wire_exchange(row), 0));
	route = hash_search(routes, &hash, action, &found);
	if (action == HASH_ENTER && !found)
		*route = (Route){.hash = hash};
	return route;
}

static bool
has_stalled(const Route *route)
{
	return route->in_flight > 0 && relay.now - route->progress_at >= STALLED_US;
}

/* A lane that waits takes memory.  Beyond the limit, relay_keys.c passes over the rows of a silent route only. */
static bool
lanes_may_wait(void)
{
	return lanes_count() < RELAY_LANES_MAX;
}

/* Of the room that the others leave, so that some remains beside several silent routes. */
static int
share_of(const Route *route)
{
	int room = acemq_max_in_flight - (publisher_in_flight(relay.publisher) - route->in_flight);

	return Max(route->was_refused && lanes_may_wait() ? room / 16 : room * 7 / 8, 1);
}

bool
routes_have_room(const OutboxRow *row)
{
	const Route *route = find_route(row, HASH_FIND);

	return route == NULL || route->in_flight < share_of(route);
}

dlist_head *
routes_waiting_list(const OutboxRow *row)
{
	Route *route = find_route(row, HASH_FIND);

	if (route == NULL)
		return NULL;
	return has_stalled(route) || ((route->was_refused || route->was_late) && lanes_may_wait()) ? &route->lanes : NULL;
}

bool
routes_is_silent(const OutboxRow *row)
{
	Route *route = find_route(row, HASH_FIND);

	return route != NULL && has_stalled(route) && !dlist_is_empty(&route->lanes);
}

void
routes_note_sent(const OutboxRow *row)
{
	Route *route = find_route(row, HASH_ENTER);

	if (route != NULL && route->in_flight++ == 0)
		route->progress_at = relay.now;
}

bool
routes_note_outcome(const OutboxRow *row, const Outcome *outcome)
{
	Route *route = find_route(row, HASH_FIND);
	bool was_silent;

	if (route == NULL)
		return false;
	was_silent = has_stalled(route) && !dlist_is_empty(&route->lanes);
	route->in_flight--;
	route->was_refused = outcome->kind == OUTCOME_NACKED ||
	                     (outcome->kind == OUTCOME_RETURNED && !topology_drops_unroutable(row->exchange));
	route->was_late = relay.now - outcome->sent_at >= STALLED_US;
	route->progress_at = relay.now;
	/* Two, so that a route that has recovered soon uses its share again. */
	lanes_resume_from(&route->lanes, route->was_refused || route->was_late ? 1 : 2);
	return was_silent;
}

/* A resumed lane may have nothing to send, as after a cancel, and then no outcome resumes the next one. */
void
routes_check(void)
{
	HASH_SEQ_STATUS status;
	Route *route;

	if (relay.now < check_at && check_at <= relay.now + STALLED_US) /* the clock can be set back */
		return;
	check_at = relay.now + STALLED_US;
	hash_seq_init(&status, routes);
	while ((route = hash_seq_search(&status)) != NULL)
	{
		if (route->in_flight == 0 && dlist_is_empty(&route->lanes))
			(void) hash_search(routes, &route->hash, HASH_REMOVE, NULL);
		else
			lanes_resume_from(&route->lanes, Min(share_of(route) - route->in_flight, RESUMED_PER_CHECK));
	}
}

TimestampTz
routes_check_at(void)
{
	return hash_get_num_entries(routes) > 0 ? check_at : 0;
}
