/*
 * relay_trust.c
 *		Which rows need a probe channel, and how many of those may be in memory.
 *
 * The publisher lets an exchange share the main channel once it has taken a
 * message on this connection.  One to which a message has closed a channel is
 * not trusted for a while, whatever it takes meanwhile: where one bad message
 * came from there may be more.  The default exchange is always there, so its
 * queues are trusted from the start, each for itself.  What counts is where a
 * row goes on the wire, not the target it has behind the ladder.
 *
 * A destination that confirms nothing costs a connection each time it is tried,
 * however many lanes lead to it.  So it is left alone for a while as a whole, and
 * of those lanes few rows are in memory: the room for probes is for all.
 */
#include "relay_trust.h"

#include "common/hashfn.h"

#include "base/backoff.h"
#include "config/guc.h"

/* Rows in memory that want a probe channel, at most: the others wait in the table, so that memory is for rows that can go. */
#define RELAY_PROBE_ROWS 32
#define RELAY_SLOW_ROWS  8
#define RELAY_RESUME_MS  250
/* The one on the wire and the next. */
#define PROBE_ROWS_PER_LANE 2
#define DISTRUST_MS         INT64CONST(60000)
/* Rows in memory that want a probe channel, to one destination: of one that is trusted (its lanes are not), or not. */
#define PROBE_ROWS_TRUSTED (RELAY_PROBE_ROWS / 2)
#define PROBE_ROWS_OTHERS  2
/* Beyond this many, those whose time is over are forgotten. */
#define TRUST_ENTRIES_MAX 10000

struct Trust
{
	uint64 hash;                  /* hash key: two destinations that share it share their fate */
	TimestampTz distrusted_until; /* 0: never was */
	int nprobes;                  /* rows in memory that want a probe channel to it */
	int silences;                 /* acemq.confirm_timeout ran out, times in a row, and nothing came through */
	TimestampTz silent_until;     /* not tried before */
	uint32 probed_key;            /* the routing key of the first of those rows, or of the silence */
	bool all_silent;              /* another routing key has met silence too */
};

static struct
{
	HTAB *destinations; /* of Trust */
	int nslow;          /* rows in memory whose lane was slow when they came */
	int nwanted;        /* other rows in memory that wanted a probe channel when they came */
	TimestampTz resume_at;
} probes;

void
trust_init(void)
{
	HASHCTL control = {.keysize = sizeof(uint64), .entrysize = sizeof(Trust), .hcxt = relay.context};

	probes.destinations =
	    hash_create("acemq trusted destinations", 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

/* Through the default exchange. */
static bool
to_queue(const OutboxRow *row)
{
	return row_wire_exchange(row)[0] == '\0';
}

uint64
trust_destination(const OutboxRow *row)
{
	const char *name = to_queue(row) ? row_wire_routing_key(row) : row_wire_exchange(row);

	return hash_bytes_extended((const unsigned char *) name, (int) strlen(name), to_queue(row));
}

static uint32
key_of(const OutboxRow *row)
{
	const char *key = row_wire_routing_key(row);

	return hash_bytes((const unsigned char *) key, (int) strlen(key));
}

/* Remove the entries that say nothing any more. */
static void
forget_old(void)
{
	HASH_SEQ_STATUS status;
	Trust *trust;

	hash_seq_init(&status, probes.destinations);
	while ((trust = hash_seq_search(&status)) != NULL)
		if (trust->nprobes == 0 && Max(trust->distrusted_until, trust->silent_until) <= relay.now)
			hash_search(probes.destinations, &trust->hash, HASH_REMOVE, NULL);
}

static Trust *
find_trust(const OutboxRow *row, HASHACTION action)
{
	uint64 key = trust_destination(row);
	Trust *trust;
	bool found;

	if (action == HASH_ENTER && hash_get_num_entries(probes.destinations) >= TRUST_ENTRIES_MAX)
		forget_old();
	trust = hash_search(probes.destinations, &key, action, &found);
	if (action == HASH_ENTER && !found)
		*trust = (Trust){.hash = key};
	return trust;
}

bool
trust_shares_channel(const OutboxRow *row)
{
	Trust *trust = find_trust(row, HASH_FIND);

	return publisher_is_proven(relay.publisher, row_wire_exchange(row)) &&
	       (trust == NULL || (trust->silences == 0 && trust->distrusted_until <= relay.now));
}

/*
 * A row that has only lacked its route closes no channel once the exchange is proven.  With an
 * ordering key nothing can overtake it either, and there may be too many for the probe channels.
 */
bool
trust_needs_probe(const Lane *lane, const OutboxRow *row)
{
	bool has_failed = lane->suspect || row->attempts > 0;
	bool is_harmless = row->ordering_key != NULL && row->lacked_route;

	return row->suspect || lane->slow || (has_failed && !is_harmless) || !trust_shares_channel(row);
}

bool
trust_allows_probe(const OutboxRow *row)
{
	Trust *trust = find_trust(row, HASH_FIND);

	if (trust == NULL)
		return true;
	/* The silence may be that of one queue, and an answer for another routing key would prove the exchange. */
	if (!trust->all_silent && trust->probed_key != key_of(row) && trust->nprobes <= PROBE_ROWS_OTHERS)
		return true;
	if (trust->silent_until > relay.now)
		return false;
	return trust->nprobes < (trust_shares_channel(row) ? PROBE_ROWS_TRUSTED : PROBE_ROWS_OTHERS);
}

/*
 * Rows that will go out one at a time: few of them, and fewer of one lane or to
 * one destination, so that one which does not answer leaves room for those that do.
 */
bool
trust_admits(const Lane *lane, const OutboxRow *row)
{
	if (!trust_needs_probe(lane, row))
		return true;
	if (lane->nwaiting + lane->on_wire >= PROBE_ROWS_PER_LANE)
		return false;
	if (!trust_allows_probe(row))
		return false;
	return lane->slow ? probes.nslow < RELAY_SLOW_ROWS : probes.nwanted < RELAY_PROBE_ROWS;
}

void
trust_row_enters(const Lane *lane, OutboxRow *row)
{
	if (!trust_needs_probe(lane, row))
		return;
	row->probe = (RowProbe){find_trust(row, HASH_ENTER), .slow = lane->slow, .wanted = !lane->slow};
	if (row->probe.destination->nprobes++ == 0 && row->probe.destination->silences == 0)
		row->probe.destination->probed_key = key_of(row);
	probes.nslow += row->probe.slow;
	probes.nwanted += row->probe.wanted;
}

/* An outcome, or the row leaves memory; where it goes may have changed since (another rung).  The next one may come. */
void
trust_probe_ends(OutboxRow *row)
{
	if (row->probe.destination == NULL)
		return;
	row->probe.destination->nprobes--;
	lanes_resume_probes_of(row->probe.destination->hash, 1);
	row->probe.destination = NULL;
}

void
trust_row_leaves(OutboxRow *row)
{
	trust_probe_ends(row);
	probes.nslow -= row->probe.slow;
	if (row->probe.wanted && --probes.nwanted <= RELAY_PROBE_ROWS / 2)
		lanes_resume_probes(1);
}

bool
trust_note_answer(const OutboxRow *row, bool newly_proven)
{
	Trust *trust = find_trust(row, HASH_FIND);
	bool news = newly_proven || (trust != NULL && trust->silences > 0);

	if (news)
		lanes_resume_probes_of(trust_destination(row), PG_INT32_MAX);
	if (trust == NULL)
		return news;
	trust->silences = 0;
	trust->all_silent = false;
	if (trust->distrusted_until > relay.now)
		return false;
	/* Distrust that is over ends with the first message taken since. */
	news |= trust->distrusted_until != 0;
	trust->distrusted_until = 0;
	return news;
}

/* This message has closed the channel it had for itself. */
void
trust_note_closed(const OutboxRow *row)
{
	find_trust(row, HASH_ENTER)->distrusted_until = relay.now + DISTRUST_MS * 1000;
}

/*
 * No confirm within acemq.confirm_timeout.  Where others came through on this
 * connection it is a matter of this row's queue, and so of its lane.
 */
void
trust_note_silent(const OutboxRow *row)
{
	Trust *trust = find_trust(row, HASH_ENTER);

	if (!to_queue(row) && publisher_is_proven(relay.publisher, row_wire_exchange(row)))
		return;
	trust->all_silent |= trust->probed_key != key_of(row);
	if (trust->silent_until > relay.now)
		return;
	trust->silences = Min(trust->silences + 1, 30);
	trust->silent_until =
	    relay.now + backoff_delay_ms(trust->silences, acemq_retry_delay, acemq_retry_delay_max) * 1000;
}

void
trust_resume_probes(void)
{
	if (!lanes_wait_for_probes() || relay.now < probes.resume_at)
		return;
	probes.resume_at = relay.now + RELAY_RESUME_MS * INT64CONST(1000);
	lanes_resume_probes(RELAY_PROBE_ROWS);
}

TimestampTz
trust_resume_at(void)
{
	return lanes_wait_for_probes() ? Max(probes.resume_at, relay.now + 1000) : 0;
}
