/*
 * replay.c
 *		acemq.replay(): move messages from one queue to another destination.
 *		acemq.resend() is a replay of one message, whose payload it may replace.
 *
 * It works in batches: read and choose, publish the copies, wait for their
 * confirms, acknowledge the originals.  Whatever ends it loses nothing and leaves
 * at most one batch in both places.  No copy is unconfirmed while the filter
 * runs, so an error in the filter duplicates nothing.
 */
#include "queue_reader.h"
#include "repair.h"
#include "selection.h"

#include "catalog/pg_type.h"
#include "funcapi.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/json.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/server_text.h"
#include "base/warning.h"
#include "config/guc.h"
#include "db/saved_plan.h"
#include "db/sql_args.h"
#include "message/copy.h"
#include "message/decode.h"
#include "message/failure.h"
#include "outbox/payload.h"
#include "shmem/shmem.h"
#include "topology/declaration.h"

PG_FUNCTION_INFO_V1(acemq_queue_replay);
PG_FUNCTION_INFO_V1(acemq_resend);

#define BATCH_MESSAGES 500
#define BATCH_BYTES    ((Size) 16 * 1024 * 1024)
#define PROGRESS_MS    5000

#define HEADER_REPLAY_COUNT "acemq-replay-count"
#define SAGA_QUEUE_PREFIX   "acemq.saga."

enum
{
	ARG_QUEUE,
	ARG_EXCHANGE,
	ARG_ROUTING_KEY,
	ARG_ERROR_LIKE,
	ARG_FILTER,
	ARG_MAX_MESSAGES,
	ARG_DEADLINE,
	ARG_RESTART,
	ARG_DRY_RUN
};

typedef struct Replay
{
	/* The arguments; names in UTF-8. */
	const char *queue;
	const char *exchange;
	const char *routing_key; /* NULL: each message's own */
	Selection selection;
	bytea *new_body;   /* NULL: each message's own */
	Datum new_payload; /* that body as jsonb */
	int64 max_messages;
	TimestampTz deadline;
	bool restart;
	bool dry_run;

	const char *shown_queue; /* in the database encoding */
	BackendLink *link;       /* holds the originals */
	BackendLink *publisher;  /* sends the copies; NULL before the first */
	QueueReader *reader;
	MemoryContext per_message;
	int64 moved;
	int64 skipped;
	const char *reason;
	TimestampTz next_notice;
	bool has_warned;
	int64 saga_requests; /* selected, but skipped */

	/* One time for a batch, so that equal messages have equal copies and need not wait for each other. */
	char replayed_at[HEADER_TIME_SIZE];

	/* Why the first copy was refused; NULL if none was. */
	const char *refusal;
	int refusal_code;
} Replay;

/* The messages chosen to be moved together.  A position is the token of the copy. */
typedef struct Batch
{
	int count;
	BrokerDelivery *deliveries[BATCH_MESSAGES];
	bool confirmed[BATCH_MESSAGES];
} Batch;

/* ---- arguments ---- */

/* Every reader of a stream would handle a replayed message again.  Only streams that this database uses are known. */
static void
refuse_stream(const char *queue)
{
	static SavedPlan find_stream = {
	    "SELECT FROM acemq.declaration WHERE kind = 'queue' AND name = $1 AND definition ->> 'type' = 'stream'"
	    " UNION ALL SELECT FROM acemq.consumer WHERE queue = $1 AND stream_offset IS NOT NULL",
	    1,
	    {TEXTOID}};
	Datum name = CStringGetTextDatum(queue);
	AsOwner save;

	declaration_as_owner(&save);
	SPI_connect();
	if (saved_plan_run(&find_stream, &name, NULL) > 0)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("replay would append to stream \"%s\"", queue),
		                errdetail("All its readers would handle the messages again."),
		                errhint("Create a consumer of another queue with the same handler, and pass that queue to "
		                        "acemq.replay() as \"routing_key\".")));
	SPI_finish();
	as_owner_end(&save);
}

/* The queue that a dead-letter or parked queue belongs to; NULL for any other queue. */
static const char *
source_queue(const char *queue)
{
	const char *suffix = strrchr(queue, '.');

	if (suffix == NULL || (strcmp(suffix, ".dlq") != 0 && strcmp(suffix, ".parked") != 0))
		return NULL;
	return pnstrdup(queue, suffix - queue);
}

/* Refuses the loops that names reveal.  One through other bindings ends with the pass. */
static void
read_destination(FunctionCallInfo fcinfo, Replay *replay)
{
	replay->exchange = PG_ARGISNULL(ARG_EXCHANGE) ? "" : arg_broker_name(fcinfo, ARG_EXCHANGE, "exchange");
	replay->routing_key = arg_broker_name(fcinfo, ARG_ROUTING_KEY, "routing_key");
	if (replay->exchange[0] == '\0' && replay->routing_key == NULL)
	{
		replay->routing_key = source_queue(replay->queue);
		if (replay->routing_key == NULL)
			ereport(
			    ERROR,
			    (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			     errmsg("replay of queue \"%s\" needs a destination", replay->shown_queue),
			     errhint(
			         "Name a queue that ends in \".dlq\" or \".parked\", or pass \"exchange\" or \"routing_key\".")));
		refuse_stream(server_text(replay->routing_key));
	}

	if ((replay->exchange[0] == '\0' || strcmp(replay->exchange, "acemq.dlx") == 0) &&
	    (replay->routing_key == NULL || strcmp(replay->routing_key, replay->queue) == 0))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("cannot replay queue \"%s\" into itself", replay->shown_queue),
		                errhint("Pass another \"exchange\" or \"routing_key\".")));
}

static void
read_arguments(FunctionCallInfo fcinfo, Replay *replay)
{
	replay->queue = arg_queue(fcinfo);
	replay->shown_queue = server_text(replay->queue);
	read_destination(fcinfo, replay);
	selection_read_tests(&replay->selection, fcinfo, ARG_ERROR_LIKE, ARG_FILTER);
	replay->max_messages = arg_max_messages(fcinfo, ARG_MAX_MESSAGES);
	replay->deadline = after_ms(arg_interval_ms(fcinfo, ARG_DEADLINE, "deadline", 1));

	arg_not_null(fcinfo, ARG_RESTART, "restart");
	arg_not_null(fcinfo, ARG_DRY_RUN, "dry_run");
	replay->restart = PG_GETARG_BOOL(ARG_RESTART);
	replay->dry_run = PG_GETARG_BOOL(ARG_DRY_RUN);
}

/* ---- choosing ---- */

static void
report_progress(Replay *replay)
{
	if (GetCurrentTimestamp() < replay->next_notice)
		return;
	ereport(NOTICE, (errmsg("replay of queue \"%s\": %lld moved, %lld skipped so far", replay->shown_queue,
	                        (long long) replay->moved, (long long) replay->skipped)));
	replay->next_notice = after_ms(PROGRESS_MS);
}

/* Add to the result and to the metrics. */
static void
count_messages(const Replay *replay, int64 *total, const char *outcome, int count)
{
	*total += count;
	if (!replay->dry_run && count > 0)
		series_add(SERIES_REPLAY, replay->shown_queue, NULL, outcome, count, 0);
}

/* No error, because the exchange may ignore the key. */
static void
warn_without_first_key(Replay *replay, const Received *message)
{
	if (replay->has_warned || replay->routing_key != NULL || source_queue(replay->queue) == NULL ||
	    !wire_bytes_equal(message->routing_key, replay->queue))
		return;
	replay->has_warned = true;
	warn_caller(ERRCODE_WARNING,
	            psprintf("a message of queue \"%s\" does not record its first routing key", replay->shown_queue),
	            "Its routing key in the replay is the name of that queue, so it may reach the wrong queues.",
	            "Pass \"routing_key\", or leave out \"exchange\".");
}

/* A saga's request stays, because its copy would not expire, and could take effect after its compensation. */
static bool
chooses(Replay *replay, const Received *message, bool redelivered)
{
	const int prefix_len = sizeof(SAGA_QUEUE_PREFIX) - 1;

	if (!selection_matches(&replay->selection, message, replay->shown_queue, redelivered))
		return false;
	if (message->reply_to.len < prefix_len || memcmp(message->reply_to.data, SAGA_QUEUE_PREFIX, prefix_len) != 0)
		return true;
	replay->saga_requests++;
	return false;
}

static void
choose_batch(Replay *replay, Batch *batch)
{
	BrokerDelivery *delivery;
	Received message;
	Size bytes = 0;
	int64 wanted = replay->max_messages - replay->moved;

	/* The search for an id reads ahead, or each message before it would cost a round trip. */
	queue_reader_allow(replay->reader, replay->selection.ids != NULL ? BATCH_MESSAGES : Min(BATCH_MESSAGES, wanted));
	while ((delivery = queue_reader_next(replay->reader, &message)) != NULL)
	{
		bool late;

		if (batch->count == wanted)
			broker_delivery_free(backend_link_conn(replay->link), delivery); /* it was only read ahead */
		else if (chooses(replay, &message, delivery->redelivered))
		{
			if (replay->new_body != NULL)
				repair_check(server_text(replay->routing_key), &message, replay->new_payload);
			warn_without_first_key(replay, &message);
			batch->deliveries[batch->count++] = delivery;
			bytes += delivery->wanted;
		}
		else
		{
			queue_reader_keep(replay->reader, delivery);
			count_messages(replay, &replay->skipped, "skipped", 1);
		}
		MemoryContextReset(replay->per_message);
		report_progress(replay);

		/* A filter may be slow.  Without one, take what was read ahead: a quorum queue would count its requeue. */
		late = GetCurrentTimestamp() >= replay->deadline;
		if (late && replay->selection.filter != NULL)
		{
			replay->deadline = DT_NOBEGIN; /* final, even if the clock is set back */
			return;
		}
		if (late || bytes >= BATCH_BYTES || batch->count == wanted)
			queue_reader_allow(replay->reader, 0);
	}
}

/* ---- moving ---- */

/* Make the properties describe the corrected payload, which is plain JSON in UTF-8. */
static void
describe_new_body(WireProperties *properties)
{
	properties->content_type = content_type_for_utf8_json(properties->content_type);
	properties->content_encoding = WIRE_ABSENT;
	properties_remove_header(properties, HEADER_COMPRESSION);
	properties_remove_header(properties, "x-acemq-claim");
}

/*
 * Spring drops a message that it cannot convert if it has x-death.  That header may hold the first route, also where
 * it explains only the copy's arrival, as behind a dead-letter exchange of the user's.  The route takes its room.
 */
static void
remove_deaths(WireProperties *properties, const Received *message, const char *routing_key)
{
	WireTable route = {0};
	Received arrived = *message;

	if (!arrived.is_rerouted)
		received_read(&arrived, wire_bytes(""), wire_bytes(routing_key), properties_write(properties), WIRE_ABSENT);
	if (arrived.is_rerouted)
		copy_add_first_route(&route, &arrived);
	properties_remove_header(properties, HEADER_DEATHS);
	properties_set_headers(properties, &route);
}

/* The encoded properties of the copy; without the replay headers if a frame has no room for them. */
static WireBytes
copy_properties(const Replay *replay, const Received *message, const char *routing_key)
{
	WireProperties properties = message->properties;
	WireProperties stamped;
	WireTable stamps = {0};
	WireBytes encoded;
	int64 count = received_integer(message, HEADER_REPLAY_COUNT, 0);

	if (replay->new_body != NULL)
		describe_new_body(&properties);
	copy_strip(&properties);

	/* A handler is to see how it was routed anew.  So is that of a hop, whose first route has led nowhere. */
	if (replay->exchange[0] != '\0' || received_text(message, HEADER_UNDELIVERED_BY).data != NULL)
		copy_remove_routes(&properties);
	else if (replay->restart && wire_table_find(&message->headers, HEADER_DEATHS) != NULL)
		remove_deaths(&properties, message, routing_key);
	else if (message->is_rerouted)
		copy_add_first_route(&stamps, message);
	if (replay->restart)
	{
		failure_remove_headers(&properties);
		properties_remove_header(&properties, HEADER_ERROR);
		properties_remove_header(&properties, HEADER_ATTEMPT);
		wire_table_add_int(&stamps, HEADER_ATTEMPT, WIRE_INT32, 1);
	}
	wire_table_add_string(&stamps, "acemq-replayed-from", replay->queue);
	wire_table_add_string(&stamps, "acemq-replayed-at", replay->replayed_at);
	wire_table_add_int(&stamps, HEADER_REPLAY_COUNT, WIRE_INT32, Min(Max(count, 0), PG_INT32_MAX - 1) + 1);

	stamped = properties;
	properties_set_headers(&stamped, &stamps);
	encoded = properties_write(&stamped);
	return encoded.data != NULL ? encoded : properties_write(&properties);
}

static void
note_refusal(Replay *replay, int code, const char *reason)
{
	if (replay->refusal != NULL)
		return;
	replay->refusal = MemoryContextStrdup(MemoryContextGetParent(replay->per_message),
	                                      reason[0] != '\0' ? reason : "A queue refused it.");
	replay->refusal_code = code;
}

/* Nothing in the copy shows that its payload is not the publisher's, so the log does. */
static void
log_correction(const Replay *replay)
{
	StringInfoData id;

	initStringInfo(&id);
	escape_json(&id, replay->selection.ids[0]);
	ereport(LOG_SERVER_ONLY,
	        (errmsg("acemq: role \"%s\" (session user \"%s\") resends message %s of queue \"%s\" with a new payload",
	                GetUserNameFromId(GetUserId(), false), GetUserNameFromId(GetSessionUserId(), false), id.data,
	                replay->shown_queue),
	         errhidecontext(true)));
}

/* False if it was refused. */
static bool
publish_copy(Replay *replay, const BrokerDelivery *delivery, uint64 token)
{
	BrokerMessage copy = {.exchange = replay->exchange,
	                      .routing_key = replay->routing_key,
	                      .body = delivery->body,
	                      .body_len = delivery->body_len};
	BrokerError error;
	BrokerPublish result;
	Received message;

	received_read(&message, delivery->exchange, delivery->routing_key, delivery->properties, WIRE_ABSENT);
	if (copy.routing_key == NULL)
		copy.routing_key = pnstrdup(message.routing_key.data, message.routing_key.len);
	if (replay->routing_key == NULL && !wire_bytes_equal(message.routing_key, copy.routing_key))
	{
		note_refusal(replay, 0, "Its routing key has a zero byte, so it can be sent only under another routing_key.");
		return false;
	}
	copy.properties = copy_properties(replay, &message, copy.routing_key);
	if (replay->new_body != NULL)
	{
		if (copy.properties.data == NULL)
			ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
			                errmsg("the headers of the message leave no room to describe a new payload"),
			                errhint("Send a new message, and remove this one with acemq.discard().")));
		copy.body = VARDATA_ANY(replay->new_body);
		copy.body_len = VARSIZE_ANY_EXHDR(replay->new_body);
		log_correction(replay);
		repair_record("corrected", replay->shown_queue, &message);
	}
	else if (copy.properties.data == NULL)
		copy.properties = delivery->properties;

	result =
	    backend_link_publish(replay->publisher, CHANNEL_REPLAY, &copy, token, after_ms(acemq_confirm_timeout), &error);
	if (result == BROKER_REFUSED)
		note_refusal(replay, 0, error.text);
	else if (result != BROKER_SENT && broker_channel_is_open(backend_link_conn(replay->publisher), CHANNEL_REPLAY))
		backend_link_fail(replay->publisher);
	MemoryContextReset(replay->per_message);
	return result == BROKER_SENT;
}

/* Note the confirms and refusals that a connection has received. */
static void
take_events(Replay *replay, Batch *batch, BrokerConn *conn)
{
	BrokerEvent event;

	while (broker_next_event(conn, &event))
	{
		if (event.kind == BROKER_EVENT_DELIVERY)
			broker_delivery_free(conn, event.delivery);
		else if (event.channel == CHANNEL_REPLAY && event.kind == BROKER_EVENT_CONFIRMED)
			batch->confirmed[event.token] = true;
		else if (event.channel == CHANNEL_REPLAY ||
		         (event.kind == BROKER_EVENT_CHANNEL_CLOSED && event.channel != CHANNEL_PROBE))
			note_refusal(replay, event.code, event.text);
	}
}

/* The broker requeues the originals if it closes their channel or connection, and the copies are then duplicates. */
static void
check_originals(Replay *replay, Batch *batch)
{
	BrokerConn *conn = backend_link_conn(replay->link);

	broker_pump(conn);
	if (broker_is_lost(conn))
		backend_link_fail(replay->link);
	take_events(replay, batch, conn);
}

/* Publish the copies, and wait until each has an outcome. */
static void
publish_batch(Replay *replay, Batch *batch)
{
	BrokerConn *conn;
	TimestampTz deadline;

	if (replay->publisher == NULL)
	{
		replay->publisher = backend_link_publisher(replay->link);
		backend_link_open_channel(replay->publisher, CHANNEL_REPLAY);
	}
	conn = backend_link_conn(replay->publisher);

	header_time_now(replay->replayed_at);
	broker_cork(conn);
	for (int i = 0; i < batch->count && publish_copy(replay, batch->deliveries[i], i); i++)
		continue;
	broker_uncork(conn);

	deadline = after_ms(acemq_confirm_timeout);
	while (broker_in_flight(conn, CHANNEL_REPLAY) > 0)
	{
		if (!backend_link_wait(replay->publisher, deadline))
			backend_link_fail(replay->publisher);
	}
	take_events(replay, batch, conn);
}

/* Publish the copies, and remove the originals of those that were confirmed. */
static void
move_batch(Replay *replay, Batch *batch)
{
	uint64 tags[BATCH_MESSAGES];
	int moved = 0;

	check_originals(replay, batch);
	if (batch->count > 0 && replay->refusal == NULL)
	{
		publish_batch(replay, batch);
		check_originals(replay, batch);
	}

	for (int i = 0; i < batch->count; i++)
	{
		if (batch->confirmed[i])
			tags[moved++] = batch->deliveries[i]->tag;
	}
	count_messages(replay, &replay->moved, "moved", moved);
	queue_reader_ack(replay->reader, tags, moved);
}

/* ---- the pass ---- */

/* Why the pass is over; NULL if it is not. */
static const char *
reason_to_stop(const Replay *replay)
{
	if (queue_reader_drained(replay->reader))
		return "drained";
	if (replay->moved >= replay->max_messages)
		return "limit";
	return GetCurrentTimestamp() >= replay->deadline ? "deadline" : NULL;
}

/* Every error says how far the replay had come, a cancel too. */
static void
replay_context(void *arg)
{
	const Replay *replay = arg;

	if (!replay->dry_run)
		errcontext("replay of queue \"%s\", after moving %lld and skipping %lld messages", replay->shown_queue,
		           (long long) replay->moved, (long long) replay->skipped);
}

static void
run_pass(BackendLink *link, void *arg)
{
	Replay *replay = arg;
	ErrorContextCallback context = {.previous = error_context_stack, .callback = replay_context, .arg = replay};
	MemoryContext caller;

	replay->link = link;
	replay->reader =
	    queue_reader_begin(link, replay->queue, replay->dry_run || selection_has_condition(&replay->selection));

	error_context_stack = &context;
	caller = MemoryContextSwitchTo(replay->per_message);
	while (replay->refusal == NULL && (replay->reason = reason_to_stop(replay)) == NULL)
	{
		Batch batch = {0};

		choose_batch(replay, &batch);
		if (replay->dry_run)
			replay->moved += batch.count;
		else
			move_batch(replay, &batch);
		for (int i = 0; i < batch.count; i++)
		{
			if (replay->dry_run)
				queue_reader_keep(replay->reader, batch.deliveries[i]);
			else
				broker_delivery_free(backend_link_conn(link), batch.deliveries[i]);
		}
	}
	MemoryContextSwitchTo(caller);
	queue_reader_end(replay->reader);
	error_context_stack = context.previous;
}

/* Raises an error if a copy was refused. */
static void
run_replay(Replay *replay)
{
	replay->next_notice = after_ms(PROGRESS_MS);
	replay->per_message = AllocSetContextCreate(CurrentMemoryContext, "acemq replay", ALLOCSET_DEFAULT_SIZES);
	if (!replay->dry_run && !backend_link_await_unblocked(after_ms(acemq_io_timeout)))
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE),
		                errmsg("could not replay while the broker blocks publishers"),
		                errhint("The broker is short of memory or disk space.")));
	backend_link_run(run_pass, replay, DT_NOEND);
	MemoryContextDelete(replay->per_message);
	if (replay->saga_requests > 0)
		warn_caller(ERRCODE_WARNING,
		            psprintf("requests of sagas stay in queue \"%s\": %lld", replay->shown_queue,
		                     (long long) replay->saga_requests),
		            "Their runs repeat or compensate the steps.",
		            "Remove them with acemq.discard(). acemq.saga_retry() repeats a failed compensation.");
	if (replay->refusal != NULL)
		ereport(ERROR,
		        (errcode(ERRCODE_ACEMQ_MESSAGE_REFUSED),
		         errmsg("could not replay a message of queue \"%s\", after moving %lld", replay->shown_queue,
		                (long long) replay->moved),
		         errdetail_broker(replay->refusal_code, replay->refusal),
		         errhint("The rest are still in the queue. Check that the destination exists and is not full.")));
}

Datum
acemq_queue_replay(PG_FUNCTION_ARGS)
{
	Replay replay = {0};
	TupleDesc row;
	Datum values[3];
	bool nulls[3] = {0};

	if (get_call_result_type(fcinfo, NULL, &row) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	read_arguments(fcinfo, &replay);
	run_replay(&replay);

	values[0] = Int64GetDatum(replay.moved);
	values[1] = Int64GetDatum(replay.skipped);
	values[2] = CStringGetTextDatum(replay.reason);
	return HeapTupleGetDatum(heap_form_tuple(row, values, nulls));
}

/* ---- resending ---- */

/* The payload of a corrected message.  It goes on the wire as it is, never into the claim-check store. */
static bytea *
read_new_body(Datum payload)
{
	bytea *body = payload_body(payload, PAYLOAD_JSONB, NULL);

	if (VARSIZE_ANY_EXHDR(body) > (Size) acemq_max_body_size * 1024)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED), errmsg("argument \"payload\" is too large"),
		                errhint("Pass a smaller payload, or raise acemq.max_body_size.")));
	return body;
}

Datum
acemq_resend(PG_FUNCTION_ARGS)
{
	const char *queue = arg_queue(fcinfo);
	const char *id = text_to_cstring(arg_filled_text(fcinfo, 1, "id"));
	Replay replay = {.queue = queue,
	                 .shown_queue = server_text(queue),
	                 .exchange = "",
	                 .routing_key = source_queue(queue),
	                 .selection = {.ids = &id, .id_count = 1},
	                 .new_body = PG_ARGISNULL(2) ? NULL : read_new_body(PG_GETARG_DATUM(2)),
	                 .new_payload = PG_GETARG_DATUM(2),
	                 .max_messages = 1,
	                 .deadline = DT_NOEND,
	                 .restart = true};

	if (replay.routing_key == NULL)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("queue \"%s\" is not a dead-letter or parked queue", replay.shown_queue),
		                errhint("Name the queue that holds the message. It ends in \".dlq\" or \".parked\".")));
	refuse_stream(server_text(replay.routing_key));
	run_replay(&replay);
	PG_RETURN_BOOL(replay.moved > 0);
}
