/*
 * discard.c
 *		acemq.discard(): remove selected messages from a queue.
 *
 * It works in batches: read and select, log, acknowledge.  Only a selected
 * message is ever acknowledged, so whatever ends the call, the broker requeues
 * the others.  A call that fails returns no rows, which is why each batch is
 * logged before it is removed.
 */
#include "queue_reader.h"
#include "repair.h"
#include "selection.h"

#include "funcapi.h"
#include "miscadmin.h"
#include "utils/json.h"
#include "utils/memutils.h"

#include "base/server_text.h"
#include "db/sql_args.h"
#include "message/content.h"
#include "wire/header_json.h"

PG_FUNCTION_INFO_V1(acemq_queue_discard);

#define BATCH_MESSAGES 500

enum
{
	ARG_QUEUE,
	ARG_IDS,
	ARG_ERROR_LIKE,
	ARG_FILTER,
	ARG_MAX_MESSAGES,
	ARG_DRY_RUN
};

typedef struct Discard
{
	FunctionCallInfo fcinfo; /* holds the result */
	const char *queue;       /* in UTF-8 */
	const char *shown_queue; /* in the database encoding */
	Selection selection;
	int64 max_messages;
	bool dry_run;

	BackendLink *link;
	QueueReader *reader;
	MemoryContext per_message;
	int64 removed;

	/* The selected messages that are not removed yet. */
	int count;
	uint64 tags[BATCH_MESSAGES];
	StringInfoData ids; /* for the log */
} Discard;

/* Add a selected message to the result and to the batch. */
static void
add_to_batch(Discard *discard, const BrokerDelivery *delivery, const Received *message)
{
	result_add_row(discard->fcinfo, message_value(message, NULL, discard->shown_queue, delivery->redelivered));
	if (!discard->dry_run)
		repair_record("discarded", discard->shown_queue, message);
	if (discard->count > 0)
		appendStringInfoString(&discard->ids, ", ");
	if (message->id.data != NULL)
		escape_json(&discard->ids, header_bytes_to_text(message->id.data, message->id.len));
	else
		appendStringInfoString(&discard->ids, "null");
	discard->tags[discard->count++] = delivery->tag;
}

static void
select_batch(Discard *discard)
{
	MemoryContext caller = MemoryContextSwitchTo(discard->per_message);
	BrokerDelivery *delivery;
	Received message;

	discard->count = 0;
	resetStringInfo(&discard->ids);
	queue_reader_allow(discard->reader, BATCH_MESSAGES);
	while ((delivery = queue_reader_next(discard->reader, &message)) != NULL)
	{
		bool wanted = discard->removed + discard->count < discard->max_messages;
		bool selected =
		    wanted && selection_matches(&discard->selection, &message, discard->shown_queue, delivery->redelivered);

		if (selected)
			add_to_batch(discard, delivery, &message);
		if (!wanted)
			queue_reader_allow(discard->reader, 0);

		/* What was only read ahead does not count toward the limit. */
		if (wanted && (discard->dry_run || !selected))
			queue_reader_keep(discard->reader, delivery);
		else
			broker_delivery_free(backend_link_conn(discard->link), delivery);
		MemoryContextReset(discard->per_message);
	}
	MemoryContextSwitchTo(caller);
}

static void
remove_batch(Discard *discard)
{
	if (discard->count > 0)
		ereport(LOG_SERVER_ONLY,
		        (errmsg_plural("acemq: role \"%s\" (session user \"%s\") discards %d message of queue \"%s\"",
		                       "acemq: role \"%s\" (session user \"%s\") discards %d messages of queue \"%s\"",
		                       discard->count, GetUserNameFromId(GetUserId(), false),
		                       GetUserNameFromId(GetSessionUserId(), false), discard->count, discard->shown_queue),
		         errdetail("Message ids: %s.", discard->ids.data), errhidecontext(true)));
	queue_reader_ack(discard->reader, discard->tags, discard->count);
}

/* Every error says how far the call had come, a cancel too. */
static void
discard_context(void *arg)
{
	const Discard *discard = arg;

	if (!discard->dry_run)
		errcontext("discard from queue \"%s\", after removing up to %lld messages", discard->shown_queue,
		           (long long) discard->removed);
}

static void
run_pass(BackendLink *link, void *arg)
{
	Discard *discard = arg;
	ErrorContextCallback context = {.previous = error_context_stack, .callback = discard_context, .arg = discard};

	discard->link = link;
	discard->reader = queue_reader_begin(link, discard->queue, true);
	if (discard->max_messages == PG_INT64_MAX && (discard->dry_run || discard->selection.ids != NULL))
		queue_reader_expect(discard->reader, PG_INT64_MAX, discard->dry_run ? 0 : discard->selection.id_count);
	error_context_stack = &context;
	while (!queue_reader_drained(discard->reader) && discard->removed < discard->max_messages)
	{
		select_batch(discard);
		discard->removed += discard->count;
		if (!discard->dry_run)
			remove_batch(discard);
	}
	queue_reader_end(discard->reader);
	error_context_stack = context.previous;
}

Datum
acemq_queue_discard(PG_FUNCTION_ARGS)
{
	Discard discard = {.fcinfo = fcinfo, .queue = arg_queue(fcinfo)};

	discard.shown_queue = server_text(discard.queue);
	selection_read_ids(&discard.selection, fcinfo, ARG_IDS);
	selection_read_tests(&discard.selection, fcinfo, ARG_ERROR_LIKE, ARG_FILTER);
	if (!selection_has_condition(&discard.selection))
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("discard from queue \"%s\" needs a selection", discard.shown_queue),
		                errhint("Pass \"ids\", \"error_like\" or \"filter\". A WHERE clause does not limit what is "
		                        "removed.")));
	discard.max_messages = arg_max_messages(fcinfo, ARG_MAX_MESSAGES);
	arg_not_null(fcinfo, ARG_DRY_RUN, "dry_run");
	discard.dry_run = PG_GETARG_BOOL(ARG_DRY_RUN);

	InitMaterializedSRF(fcinfo, 0);
	initStringInfo(&discard.ids);
	discard.per_message = AllocSetContextCreate(CurrentMemoryContext, "acemq discard", ALLOCSET_DEFAULT_SIZES);
	backend_link_run(run_pass, &discard, DT_NOEND);
	MemoryContextDelete(discard.per_message);
	return (Datum) 0;
}
