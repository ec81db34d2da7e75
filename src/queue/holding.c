/*
 * holding.c
 *		How many messages a pass over a queue may read and leave in it.
 *
 * The broker keeps them in memory until the pass ends, and when its memory runs
 * short it blocks all publishers.  A client cannot ask how much memory is left, so
 * a pass goes on until it learns of the alarm.  A small pass learns of it only if the relay
 * is blocked, and a large one probes.  An alarm that is older than the pass stops only a
 * large one: an operator may be discarding messages in order to end it.  RabbitMQ 3.10 may
 * load large bodies only when it requeues them, so an alarm can also follow a pass.
 */
#include "holding.h"

#include "base/server_text.h"
#include "base/warning.h"
#include "config/guc.h"
#include "shmem/shmem.h"

/* A pass is large beyond either of these.  RabbitMQ takes about 3 kB for a held message, besides its body. */
#define LARGE_MESSAGES 20000
#define LARGE_MB       100

/* The pass checks for an alarm whenever it has come to hold this much more. */
#define CHECK_MESSAGES 1000
#define CHECK_BYTES    (5 * 1024 * 1024)

#define SPLIT_HINT "Move the messages in parts, with acemq.replay(), \"max_messages\" and no filter. " TABLE_HINT

struct Holding
{
	BackendLink *link;
	const char *queue; /* in the database encoding */
	int64 messages;
	int64 bytes;
	int64 checked_messages; /* these two at the last check for an alarm */
	int64 checked_bytes;
	bool began_in_alarm;
	bool is_large;
};

/* RabbitMQ gives its reason as "low on memory", "low on disk", or both. */
static bool
is_memory_alarm(const char *reason)
{
	return strstr(reason, "low on") != NULL && strstr(reason, "memory") != NULL;
}

static bool
relay_knows_of_alarm(void)
{
	AcemqSlot *slot = acemq_my_slot();

	return slot != NULL && acemq_my_state() == ACEMQ_STATE_BLOCKED &&
	       pg_atomic_read_u32(&slot->worker_url_hash) == acemq_url_hash() &&
	       is_memory_alarm(slot_texts(slot).connection_error);
}

/*
 * The broker announces an alarm only to a connection that publishes, and the relay
 * may be idle.  So publish a message that no queue takes, and wait for its confirm or
 * for the announcement.  If the broker refuses it, its channel stays closed.
 */
static bool
probe_finds_alarm(const Holding *holding, bool first)
{
	const BrokerMessage probe = {.exchange = "",
	                             .routing_key = "",
	                             .message_id = "acemq-alarm-probe",
	                             .priority = -1,
	                             .headers = &(WireTable){0},
	                             .body = "?",
	                             .body_len = 1,
	                             .not_mandatory = true};
	BackendLink *publisher = backend_link_publisher(holding->link);
	BrokerConn *conn = backend_link_conn(publisher);
	TimestampTz deadline = after_ms(acemq_io_timeout);
	BrokerError error;

	/* The connection that holds the messages must not be blocked for a probe. */
	if (publisher == holding->link)
		return false;
	if (first)
		(void) broker_open_channel(conn, CHANNEL_PROBE);
	broker_pump(conn);
	if (broker_publish(conn, CHANNEL_PROBE, &probe, 0, &error) == BROKER_SENT)
	{
		while (broker_in_flight(conn, CHANNEL_PROBE) > 0 && !broker_is_blocked(conn) &&
		       backend_link_wait(publisher, deadline))
			continue;
	}
	return is_memory_alarm(broker_blocked_reason(conn));
}

Holding *
holding_begin(BackendLink *link, const char *queue)
{
	Holding *holding = palloc(sizeof(Holding));

	*holding = (Holding){.link = link, .queue = server_text(queue), .began_in_alarm = relay_knows_of_alarm()};
	return holding;
}

void
holding_check_limit(const Holding *holding, int64 messages)
{
	if (acemq_queue_read_limit > 0 && messages > acemq_queue_read_limit)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
		                errmsg("cannot read past more than %d messages of queue \"%s\"", acemq_queue_read_limit,
		                       holding->queue),
		                errdetail("The setting acemq.queue_read_limit keeps them from filling the broker's memory."),
		                errhint(SPLIT_HINT)));
}

static void
check_alarm(Holding *holding, bool first_probe)
{
	bool stops = holding->is_large ? relay_knows_of_alarm() || probe_finds_alarm(holding, first_probe)
	                               : relay_knows_of_alarm() && !holding->began_in_alarm;

	if (stops)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
		                errmsg("stopped reading queue \"%s\" because the broker has a memory alarm", holding->queue),
		                errdetail("The broker was keeping %lld messages in memory for this call.",
		                          (long long) holding->messages),
		                errhint(SPLIT_HINT)));
	holding->checked_messages = holding->messages;
	holding->checked_bytes = holding->bytes;
}

void
holding_add(Holding *holding, Size bytes)
{
	holding_check_limit(holding, ++holding->messages);
	holding->bytes += bytes;

	if (!holding->is_large && (holding->messages > LARGE_MESSAGES || holding->bytes > LARGE_MB * 1024 * 1024))
	{
		holding->is_large = true;
		warn_caller(ERRCODE_WARNING,
		            psprintf("reading past more than %d messages or %d MB of queue \"%s\"", LARGE_MESSAGES, LARGE_MB,
		                     holding->queue),
		            "The broker keeps them in memory until the call ends. That can raise its memory "
		            "alarm, which blocks all publishers.",
		            "Set acemq.queue_read_limit to refuse such calls. " TABLE_HINT);
		check_alarm(holding, true);
	}
	else if (holding->messages - holding->checked_messages >= CHECK_MESSAGES ||
	         holding->bytes - holding->checked_bytes >= CHECK_BYTES)
		check_alarm(holding, false);
}
