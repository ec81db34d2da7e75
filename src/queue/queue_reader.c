/*
 * queue_reader.c
 *		One pass over the messages that are ready in a queue.
 *
 * It reads by pipelined basic.get, which unlike a consumer takes an exact number
 * of messages and reports the end of the queue.  Messages that stay are held
 * unacknowledged until the pass ends, so each is seen once and keeps its place.
 *
 * Nobody else sees a held message, and the broker pays for it with memory.  So
 * the passes over one queue take turns, each waits for the messages of the last
 * to be back, and holding.c watches how much each of them holds.
 */
#include "queue_reader.h"
#include "holding.h"

#include <time.h>
#include <unistd.h>

#include "common/hashfn.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/fd.h"
#include "storage/lock.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "base/server_text.h"
#include "base/utf8.h"
#include "base/warning.h"
#include "config/guc.h"
#include "db/sql_args.h"
#include "wire/inequivalent.h"

/* Messages asked for and not yet taken by the caller.  Bounds memory. */
#define READ_AHEAD 32

/* For each ack RabbitMQ walks the channel's older unacknowledged messages; after so many, reading moves to a new channel. */
#define HELD_PER_CHANNEL 1000

/* More than a queue has arguments. */
#define MAX_DECLARATIONS 20

/* A wait ends after so long and so many answers without progress: messages may have expired, or been taken. */
#define PATIENCE_MS    2000
#define PATIENCE_POLLS 20

/* After so long, the broker has requeued what an earlier pass held. */
#define NOTE_LIFETIME_S 60

/* The last field of the lock tag.  SQL's advisory locks have 1 and 2 there. */
#define LOCK_CLASS 0xACE

struct QueueReader
{
	BackendLink *link;
	BrokerConn *conn;
	const char *queue;
	int channel;
	int64 remaining; /* of the depth at the start, not asked for yet */
	int64 allowed;
	int pending;        /* asked for and not yet taken */
	int64 held;         /* unacknowledged on this channel */
	int64 held_earlier; /* on the channels before it */
	bool has_kept;      /* the caller has declined some of those */
	bool is_classic;    /* for certain */
	Holding *holding;
	uint32 consumers; /* at the start */
	int64 depth;      /* at the start, less what was acknowledged */
	LOCKTAG turn;
	char *note; /* the path of a file: see write_note() */
};

const char *
arg_broker_name(FunctionCallInfo fcinfo, int n, const char *name)
{
	const char *value = PG_ARGISNULL(n) ? NULL : utf8_cstring(text_to_cstring(PG_GETARG_TEXT_PP(n)), name);

	if (value != NULL && strlen(value) > ACEMQ_MAX_SHORTSTR)
		ereport(ERROR, (errcode(ERRCODE_STRING_DATA_RIGHT_TRUNCATION), errmsg("argument \"%s\" is too long", name),
		                errhint("Use at most %d bytes in UTF-8.", ACEMQ_MAX_SHORTSTR)));
	return value;
}

const char *
arg_queue(FunctionCallInfo fcinfo)
{
	(void) arg_filled_text(fcinfo, 0, "queue");
	return arg_broker_name(fcinfo, 0, "queue");
}

pg_noreturn static void
report_denial(const char *queue, int code, const char *reason)
{
	if (code == BROKER_REPLY_NOT_FOUND)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT), errmsg("queue \"%s\" does not exist", server_text(queue)),
		                errdetail_broker(code, reason),
		                errhint("After declaring a queue, commit and call acemq.topology_wait().")));
	ereport(ERROR, (errcode(code == BROKER_REPLY_ACCESS_REFUSED ? ERRCODE_INSUFFICIENT_PRIVILEGE
	                                                            : ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
	                errmsg("could not read queue \"%s\"", server_text(queue)), errdetail_broker(code, reason),
	                errhint("The broker user needs the read permission, and the queue must not be exclusive.")));
}

#define INSPECT_TRIES 8

QueueInfo
queue_inspect(BackendLink *link, const char *queue)
{
	BrokerConn *conn = backend_link_conn(link);
	BrokerDenial denial;
	BrokerRequest result;
	QueueInfo info;

	backend_link_open_channel(link, CHANNEL_DECLARE);
	for (int tries = 1;; tries++)
	{
		do
			result = broker_inspect_queue(conn, CHANNEL_DECLARE, queue, &info.consumers, &denial);
		while (backend_link_pending(link, result));
		if (result == BROKER_DENIED)
			report_denial(queue, denial.code, denial.text);
		if (!broker_inspection_is_doubtful(conn, CHANNEL_DECLARE))
			break;
		if (tries == INSPECT_TRIES)
			ereport(ERROR, (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE),
			                errmsg("queue \"%s\" does not answer", server_text(queue)),
			                errhint("It may be overloaded, or have lost its quorum. Try again later.")));
	}
	info.messages = broker_inspected_messages(conn, CHANNEL_DECLARE);
	return info;
}

/*
 * AMQP cannot ask for the type of a queue, but declaring it again succeeds only
 * with equivalent arguments, and a refusal names one that differs.  So declare
 * it as classic, adopting its other arguments one by one.  False when in doubt.
 */
static bool
is_classic(BackendLink *link, const char *queue, BrokerDenial *denial)
{
	WireTable arguments = {0};

	wire_table_add_string(&arguments, "x-queue-type", "classic");
	for (int i = 0; i < MAX_DECLARATIONS; i++)
	{
		BrokerRequest result;
		WireField current;

		backend_link_open_channel(link, CHANNEL_DECLARE);
		do
			result = broker_declare_queue(backend_link_conn(link), CHANNEL_DECLARE, queue, &arguments, denial);
		while (backend_link_pending(link, result));
		if (result == BROKER_DONE)
			return true;
		if (!inequivalent_argument(denial->text, &current))
			return false;

		/* Only a classic queue can lack a type, be transient or be auto-delete. */
		if (strcmp(current.name, "x-queue-type") == 0)
			return current.kind == WIRE_VOID;
		if (strcmp(current.name, "durable") == 0 || strcmp(current.name, "auto_delete") == 0)
			return true;
		*wire_table_add(&arguments, NULL, 0, current.kind) = current;
	}
	return false;
}

/*
 * The broker confirms neither a requeue nor an acknowledgement, not even by answering the close of a channel: only
 * the counts show them.  Wait for at least so many ready messages, unless somebody consumes them, and for at most so
 * many consumers.  False if the counts have stopped short of that.
 */
static bool
await_counts(QueueReader *reader, int64 messages, int64 consumers)
{
	QueueInfo last = {0};
	TimestampTz deadline = 0;

	for (int polls = 0;; polls++)
	{
		QueueInfo info = queue_inspect(reader->link, reader->queue);

		if ((info.messages >= messages || info.consumers > 0) && info.consumers <= consumers)
			return true;
		if (deadline == 0 || info.messages > last.messages || info.consumers < last.consumers)
		{
			polls = 0;
			deadline = after_ms(PATIENCE_MS);
		}
		if (polls >= PATIENCE_POLLS && GetCurrentTimestamp() >= deadline)
			return false;
		last = info;
		(void) backend_link_wait(reader->link, after_ms(2));
	}
}

/* A call that is cancelled or killed cannot wait for its messages.  A file tells the next one what counts to expect. */
static void
write_note(const QueueReader *reader)
{
	FILE *file = AllocateFile(reader->note, "w");

	if (file == NULL)
		return;
	(void) fwrite((int64[]){time(NULL), reader->depth, reader->consumers}, sizeof(int64), 3, file);
	FreeFile(file);
}

static void
await_turn(QueueReader *reader)
{
	uint64 hash = hash_bytes_extended((const unsigned char *) reader->queue, (int) strlen(reader->queue), 0);
	int64 note[3];
	FILE *file;

	SET_LOCKTAG_ADVISORY(reader->turn, MyDatabaseId, (uint32) (hash >> 32), (uint32) hash, LOCK_CLASS);
	(void) LockAcquire(&reader->turn, ExclusiveLock, false, false);
	reader->note = psprintf(PG_STAT_TMP_DIR "/acemq_%u_" UINT64_FORMAT ".reading", MyDatabaseId, hash);
	if ((file = AllocateFile(reader->note, "r")) == NULL)
		return;
	if (fread(note, sizeof(int64), 3, file) == 3 && time(NULL) - note[0] < NOTE_LIFETIME_S &&
	    !await_counts(reader, note[1], note[2]))
		warn_caller(
		    ERRCODE_WARNING,
		    psprintf("queue \"%s\" has fewer messages than the last call left in it", server_text(reader->queue)), NULL,
		    "Unless they have expired or were removed, the broker has yet to requeue them. "
		    "Repeat this call to be sure.");
	FreeFile(file);
}

QueueReader *
queue_reader_begin(BackendLink *link, const char *queue, bool requeues)
{
	QueueReader *reader = palloc(sizeof(QueueReader));
	BrokerDenial denial;
	QueueInfo info;

	*reader =
	    (QueueReader){.link = link, .conn = backend_link_conn(link), .queue = queue, .channel = CHANNEL_FIRST_READ};
	await_turn(reader);
	reader->holding = holding_begin(link, queue);
	info = queue_inspect(link, queue);
	reader->depth = reader->remaining = info.messages;
	reader->consumers = info.consumers;

	/* A policy can give any quorum queue a delivery limit, and clients cannot see policies. */
	if (requeues && !is_classic(link, queue, &denial))
		ereport(
		    ERROR,
		    (errcode(ERRCODE_WRONG_OBJECT_TYPE),
		     errmsg("queue \"%s\" is not known to be a classic queue", server_text(queue)),
		     errdetail_broker(denial.code, denial.text),
		     errhint("Reading a message and leaving it in a quorum queue counts toward the delivery limit. "
		             "Move the messages to a classic queue first, with acemq.replay() and no filter. " TABLE_HINT)));
	reader->is_classic = requeues;
	write_note(reader);
	backend_link_open_channel(link, reader->channel);
	return reader;
}

void
queue_reader_expect(const QueueReader *reader, int64 read, int64 removed)
{
	holding_check_limit(reader->holding, Min(read, reader->remaining) - removed);
}

void
queue_reader_keep(QueueReader *reader, BrokerDelivery *delivery)
{
	reader->has_kept = true;
	holding_add(reader->holding, delivery->wanted);
	broker_delivery_free(reader->conn, delivery);
}

void
queue_reader_allow(QueueReader *reader, int64 count)
{
	reader->allowed = count;
}

/* Keep between half of READ_AHEAD and all of it asked for. */
static void
read_ahead(QueueReader *reader)
{
	int empty = broker_take_empty_gets(reader->conn, reader->channel);

	reader->pending -= empty;
	if (empty > 0)
		reader->remaining = 0;
	if (reader->pending > READ_AHEAD / 2 || reader->allowed == 0 || reader->remaining == 0)
		return;

	broker_cork(reader->conn);
	for (; reader->pending < READ_AHEAD && reader->allowed > 0 && reader->remaining > 0; reader->pending++)
	{
		broker_get(reader->conn, reader->channel, reader->queue);
		reader->allowed--;
		reader->remaining--;
	}
	broker_uncork(reader->conn);
}

/* The next delivery among the queued events, or NULL. */
static BrokerDelivery *
take_delivery(QueueReader *reader)
{
	BrokerEvent event;

	while (broker_next_event(reader->conn, &event))
	{
		if (event.kind == BROKER_EVENT_CHANNEL_CLOSED)
			report_denial(reader->queue, event.code, event.text);
		if (event.kind != BROKER_EVENT_DELIVERY)
			continue;
		if (event.channel == reader->channel)
			return event.delivery;
		broker_delivery_free(reader->conn, event.delivery); /* a second reply to an earlier request */
	}
	return NULL;
}

BrokerDelivery *
queue_reader_next(QueueReader *reader, Received *message)
{
	TimestampTz deadline = after_ms(acemq_confirm_timeout);
	BrokerDelivery *delivery;

	for (;;)
	{
		CHECK_FOR_INTERRUPTS();
		read_ahead(reader);
		if (reader->pending <= 0)
			return NULL;
		delivery = take_delivery(reader);
		if (delivery != NULL)
			break;
		if (!backend_link_wait(reader->link, deadline))
			backend_link_fail(reader->link);
	}
	if (delivery->state != BROKER_DELIVERY_WHOLE)
		elog(ERROR, "message is larger than RabbitMQ allows");
	reader->pending--;
	reader->held++;
	received_read(message, delivery->exchange, delivery->routing_key, delivery->properties,
	              (WireBytes){delivery->body, (int) delivery->body_len});
	return delivery;
}

bool
queue_reader_drained(const QueueReader *reader)
{
	return reader->remaining == 0 && reader->pending <= 0;
}

void
queue_reader_ack(QueueReader *reader, const uint64 *tags, int count)
{
	reader->depth -= count;
	if (count > 0)
		write_note(reader);
	broker_cork(reader->conn);
	if (count > 0 && count == reader->held)
		(void) broker_ack_through(reader->conn, reader->channel, tags[count - 1]);
	else
	{
		for (int i = 0; i < count; i++)
			(void) broker_ack(reader->conn, reader->channel, tags[i]);
	}
	broker_uncork(reader->conn);

	reader->held -= count;
	if (reader->held >= HELD_PER_CHANNEL && reader->pending == 0 && reader->channel < broker_max_channel(reader->conn))
	{
		backend_link_open_channel(reader->link, ++reader->channel);
		reader->held_earlier += reader->held;
		reader->held = 0;
	}
}

void
queue_reader_end(QueueReader *reader)
{
	int64 staying = reader->held_earlier + reader->held + reader->pending;
	int64 ready = staying > 0 ? queue_inspect(reader->link, reader->queue).messages : 0;

	/* A quorum queue counts each unacknowledged message as a consumer.  Closing would drop acknowledgements on their way. */
	if (!(reader->is_classic && reader->has_kept) && !await_counts(reader, 0, reader->consumers + staying))
		warn_caller(
		    ERRCODE_WARNING,
		    psprintf("could not confirm that the moved messages have left queue \"%s\"", server_text(reader->queue)),
		    NULL, "This is harmless if a consumer has subscribed to it meanwhile.");

	/* Closing requeues.  Last channel first, so that the broker inserts at the head of the queue. */
	for (int channel = reader->channel; channel >= CHANNEL_FIRST_READ; channel--)
	{
		if (!broker_close_channel(reader->conn, channel) || !broker_await_closed(reader->conn, channel))
			backend_link_fail(reader->link);
	}
	if (staying == 0 || await_counts(reader, ready + staying, PG_INT64_MAX))
		(void) unlink(reader->note);
	(void) LockRelease(&reader->turn, ExclusiveLock, false);
}
