/*
 * poller.c
 *		Ask the broker how many messages wait in a list of queues.
 *
 * Every ten seconds a pass declares each queue passively.  The broker answers
 * for a missing queue by closing the channel, and for one that hangs not at all.
 * So the poller has a connection of its own, and each request has a channel to
 * itself.  A request that is late keeps its channel, and the pass goes on
 * without it.  A broker may limit the channels of a user, so the poller uses
 * few, and closes them after each pass.
 *
 * Answers are collected on a timer, not when the socket is readable, so that
 * several of them wake the process once.
 */
#include "poller.h"

#include "lib/stringinfo.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/backoff.h"
#include "config/settings.h"
#include "link/link.h"

#define PASS_EVERY_MS 10000
#define COLLECT_MS    2

/* So many requests are under way at once, not counting those that are late. */
#define WINDOW  4
#define LATE_MS 400
/* With those.  If late requests have them all, the connection is replaced. */
#define MAX_CHANNELS 8

/* How long the report waits for the last answers.  Later ones go into the next report. */
#define REPORT_WAIT_MS 2000

/* After so long without an answer the connection is replaced: it may have been lost silently. */
#define GIVE_UP_MS 60000

/* The broker logs an error for each request about a missing queue, so an optional one is asked for less often. */
#define MISSING_MAX_MS 300000

/* A backlog is compared with what it was so long before.  The samples, one for each pass, reach back further. */
#define TREND_MS 300000
#define SAMPLES  (TREND_MS / PASS_EVERY_MS + 3)

typedef struct Sample
{
	TimestampTz at;
	uint32 messages;
} Sample;

typedef struct Queue
{
	QueueName key;
	int channel; /* of the unanswered request; 0: there is none */
	TimestampTz asked_at;
	int misses;       /* refusals in a row */
	int unanswered;   /* passes that have wanted its count since it gave one, or was found missing */
	bool asked_again; /* because the answer was doubtful */
	uint32 consumers;

	/* Newest first, back to the last time that the queue was empty.  None if its depth is unknown. */
	int sample_count;
	Sample samples[SAMPLES];
} Queue;

static struct
{
	AcemqSlot *slot;
	Link *link;
	Queue *queues; /* sorted by name */
	int count;
	bool in_pass;
	int next;     /* the queue that the pass asks for next */
	int channels; /* how many it may use: one, once it has met the broker's limit */
	bool channel_is_busy[BROKER_CHANNEL_MAIN + MAX_CHANNELS + 1];
	TimestampTz pass_at;
	TimestampTz step_at;
} poller;

void
poller_init(AcemqSlot *slot)
{
	poller.slot = slot;
	poller.link = link_create(TopMemoryContext, slot, LINK_DEPTHS);
	poller.channels = MAX_CHANNELS;
}

/* The link opens the main channel, whose requests have a timeout.  The poller has no use for it. */
static void
connect_link(void)
{
	(void) link_follow_relay(poller.link);
	if (link_ensure(poller.link, GetCurrentTimestamp()))
		(void) broker_close_channel(link_conn(poller.link), BROKER_CHANNEL_MAIN);
}

/* Give up the connection and its unanswered requests. */
static void
disconnect(bool politely)
{
	for (int i = 0; i < poller.count; i++)
	{
		politely &= poller.queues[i].channel == 0; /* the broker would wait for that channel */
		poller.channel_is_busy[poller.queues[i].channel] = false;
		poller.queues[i].channel = 0;
	}
	link_drop(poller.link, NULL, politely);
	if (link_limit(poller.link) == LINK_LIMIT_CHANNELS)
		poller.channels = 1;
}

/* ---- the list ---- */

static int
compare_names(const void *a, const void *b)
{
	return strcmp(((const Queue *) a)->key.name, ((const Queue *) b)->key.name);
}

/* A queue that stays on the list keeps what is known of it. */
void
poller_set_queues(const QueueName *names, int count)
{
	Queue *queues = MemoryContextAllocZero(TopMemoryContext, count * sizeof(Queue));
	bool orphaned = false; /* an unanswered request is about a queue that leaves the list */

	for (int i = 0; i < count; i++)
		queues[i].key = names[i];
	qsort(queues, count, sizeof(Queue), compare_names);
	for (int i = 0; i < poller.count; i++)
		orphaned |=
		    poller.queues[i].channel != 0 && !bsearch(&poller.queues[i], queues, count, sizeof(Queue), compare_names);
	if (orphaned || count == 0)
		disconnect(true);

	for (int i = 0; i < poller.count; i++)
	{
		Queue *kept = bsearch(&poller.queues[i], queues, count, sizeof(Queue), compare_names);

		if (kept == NULL)
			continue;
		poller.queues[i].key.optional = kept->key.optional;
		*kept = poller.queues[i];
	}
	if (poller.queues != NULL)
		pfree(poller.queues);
	poller.queues = queues;
	poller.count = poller.next = count;
}

/* ---- requests ---- */

static void
add_sample(Queue *queue, uint32 messages)
{
	if (messages == 0 || queue->samples[0].messages == 0)
		queue->sample_count = 0;
	queue->sample_count = Min(queue->sample_count + 1, SAMPLES);
	memmove(&queue->samples[1], &queue->samples[0], (queue->sample_count - 1) * sizeof(Sample));
	queue->samples[0] = (Sample){queue->asked_at, messages};
}

/* Send the queue's request, or look for its answer if it was sent. */
static void
poll_queue(BrokerConn *conn, Queue *queue)
{
	BrokerDenial denial;
	uint32 consumers;
	BrokerRequest result = broker_inspect_queue(conn, queue->channel, queue->key.name, &consumers, &denial);

	if (result == BROKER_PENDING)
		return;
	if (result == BROKER_DONE && broker_inspection_is_doubtful(conn, queue->channel))
	{
		/* This process may have been the slow one.  Otherwise the last counts stay. */
		queue->asked_again = !queue->asked_again;
		if (queue->asked_again &&
		    broker_inspect_queue(conn, queue->channel, queue->key.name, &consumers, &denial) == BROKER_PENDING)
			return;
	}
	else if (result == BROKER_DONE)
	{
		add_sample(queue, broker_inspected_messages(conn, queue->channel));
		queue->consumers = consumers;
		queue->misses = queue->unanswered = 0;
	}
	else if (result == BROKER_DENIED)
	{
		queue->sample_count = 0;
		queue->misses++;
		if (denial.code != BROKER_REPLY_ACCESS_REFUSED || queue->key.optional)
			queue->unanswered = 0;
	}
	poller.channel_is_busy[queue->channel] = queue->asked_again = false;
	queue->channel = 0;
}

/* Take the answers that have arrived.  Returns how many requests are still worth waiting for. */
static int
collect_answers(BrokerConn *conn)
{
	BrokerEvent event;
	int awaited = 0;
	bool given_up = false;

	link_pump(poller.link);
	while (broker_next_event(conn, &event))
		continue;
	for (int i = 0; i < poller.count; i++)
	{
		Queue *queue = &poller.queues[i];

		if (queue->channel != 0)
			poll_queue(conn, queue);
		if (queue->channel == 0)
			continue;
		awaited += !has_passed(queue->asked_at, poller.next < poller.count ? LATE_MS : REPORT_WAIT_MS);
		given_up |= has_passed(queue->asked_at, GIVE_UP_MS);
	}
	if (!given_up && !broker_is_lost(conn))
		return awaited;
	disconnect(false);
	return 0;
}

/* An open channel without a request; 0 if there is none. */
static int
free_channel(BrokerConn *conn)
{
	for (int channel = BROKER_CHANNEL_MAIN + 1; channel <= BROKER_CHANNEL_MAIN + poller.channels; channel++)
	{
		if (poller.channel_is_busy[channel])
			continue;
		if (broker_channel_is_open(conn, channel) ||
		    (broker_unused_channel(conn, channel) == channel && broker_open_independent_channel(conn, channel)))
			return channel;
	}
	return 0;
}

static void
close_free_channels(BrokerConn *conn)
{
	for (int channel = BROKER_CHANNEL_MAIN + 1; channel <= BROKER_CHANNEL_MAIN + MAX_CHANNELS; channel++)
		if (!poller.channel_is_busy[channel])
			(void) broker_close_channel(conn, channel);
}

static bool
is_to_be_asked(const Queue *queue)
{
	if (queue->channel != 0)
		return false;
	return !queue->key.optional || queue->misses == 0 ||
	       has_passed(queue->asked_at, backoff_delay_ms(queue->misses, PASS_EVERY_MS / 2, MISSING_MAX_MS));
}

/* Fill the window.  Returns how many requests are awaited then. */
static int
send_requests(BrokerConn *conn, int awaited)
{
	for (; poller.next < poller.count && awaited < WINDOW; poller.next++)
	{
		Queue *queue = &poller.queues[poller.next];

		if (!is_to_be_asked(queue))
			continue;
		queue->channel = free_channel(conn);
		if (queue->channel == 0)
			break;
		poller.channel_is_busy[queue->channel] = true;
		queue->asked_at = GetCurrentTimestamp();
		poll_queue(conn, queue);
		awaited++;
	}
	return awaited;
}

/* ---- the report ---- */

/* How many messages the queue had TREND_MS ago; 0 unless it has had some ever since. */
static uint32
earlier_messages(const Queue *queue)
{
	for (int i = 1; i < queue->sample_count; i++)
	{
		if (queue->samples[0].at >= TimestampTzPlusMilliseconds(queue->samples[i].at, TREND_MS))
			return queue->samples[i].messages;
	}
	return 0;
}

/* A JSON array.  Names are in hexadecimal, so that it is ASCII whatever the database's encoding. */
static char *
build_report(void)
{
	StringInfoData report;

	initStringInfo(&report);
	appendStringInfoChar(&report, '[');
	for (int i = 0; i < poller.count; i++)
	{
		const Queue *queue = &poller.queues[i];
		uint32 earlier = earlier_messages(queue);

		if (queue->sample_count == 0)
			continue;
		appendStringInfo(&report, "%s{\"name\":\"", report.len > 1 ? "," : "");
		for (const char *c = queue->key.name; *c != '\0'; c++)
			appendStringInfo(&report, "%02x", (unsigned char) *c);
		appendStringInfo(&report, "\",\"messages\":%u,\"consumers\":%u,\"unix_us\":%lld,\"held\":%s,\"stalled\":%s}",
		                 queue->samples[0].messages, queue->consumers,
		                 (long long) (queue->samples[0].at - SetEpochTimestamp()), earlier > 0 ? "true" : "false",
		                 earlier > 0 && queue->samples[0].messages >= earlier ? "true" : "false");
	}
	appendStringInfoChar(&report, ']');
	return report.data;
}

/* One pass may have met a reconnect, so it takes two without a count. */
static void
report_unanswered(void)
{
	const Queue *worst = NULL;
	char text[ACEMQ_ERROR_TEXT] = "";

	for (int i = 0; i < poller.count; i++)
		if (poller.queues[i].unanswered > (worst != NULL ? worst->unanswered : 1))
			worst = &poller.queues[i];
	if (worst != NULL && link_problem(poller.link)[0] != '\0')
		strlcpy(text, link_problem(poller.link), sizeof(text));
	else if (worst != NULL)
		snprintf(text, sizeof(text), "the broker has not answered with a count of queue \"%s\"", worst->key.name);
	acemq_slot_set_chore_error(poller.slot, CHORE_COUNT_QUEUES, text);
}

/* ---- the pass ---- */

bool
poller_is_due(void)
{
	return !poller.in_pass && GetCurrentTimestamp() >= poller.pass_at;
}

void
poller_begin_pass(void)
{
	poller.pass_at = after_ms(PASS_EVERY_MS);
	if (link_conn(poller.link) != NULL)
		(void) collect_answers(link_conn(poller.link)); /* notices a lost connection */
	if (poller.count > 0 && link_conn(poller.link) == NULL)
		connect_link();
	for (int i = 0; i < poller.count; i++)
		poller.queues[i].unanswered += poller.queues[i].channel != 0 || is_to_be_asked(&poller.queues[i]);
	poller.in_pass = true;
	poller.next = 0;
	poller.step_at = 0;
}

char *
poller_step(void)
{
	int awaited = 0;

	if (GetCurrentTimestamp() < poller.step_at)
		return NULL;
	if (link_conn(poller.link) != NULL)
		awaited = collect_answers(link_conn(poller.link));
	if (link_conn(poller.link) != NULL && poller.in_pass)
		awaited = send_requests(link_conn(poller.link), awaited);
	/* Queues that hang have all the channels. */
	if (poller.in_pass && awaited == 0 && poller.next < poller.count && link_conn(poller.link) != NULL)
	{
		disconnect(false);
		connect_link();
		awaited = link_conn(poller.link) != NULL ? send_requests(link_conn(poller.link), 0) : 0;
	}
	if (poller.in_pass && awaited > 0)
	{
		poller.step_at = after_ms(poller.next < poller.count ? COLLECT_MS : 5 * COLLECT_MS);
		return NULL;
	}

	/* Between passes a step only keeps the heartbeat going. */
	poller.step_at =
	    link_conn(poller.link) != NULL ? after_ms(link_shortest_heartbeat_s() * INT64CONST(500)) : DT_NOEND;
	if (!poller.in_pass)
		return NULL;
	poller.in_pass = false;
	if (link_conn(poller.link) != NULL)
		close_free_channels(link_conn(poller.link));
	report_unanswered();
	/* A relay that could ask for nothing must not replace the counts of one that could. */
	return poller.next == 0 && poller.count > 0 ? NULL : build_report();
}

TimestampTz
poller_next_deadline(void)
{
	return Max(poller.in_pass ? poller.step_at : Min(poller.step_at, poller.pass_at), 1);
}

void
poller_stop(void)
{
	if (link_conn(poller.link) != NULL)
		disconnect(true);
	poller.in_pass = false;
	acemq_slot_set_chore_error(poller.slot, CHORE_COUNT_QUEUES, "");
	poller.pass_at = 0;
	poller.channels = MAX_CHANNELS;
}

void
poller_config_changed(void)
{
	if (link_settings_changed(poller.link))
		poller_stop();
	link_reread_settings(poller.link);
}
