/*
 * peek.c
 *		acemq.queue_info() and acemq.peek(): looking into a queue without changing it.
 */
#include "queue_reader.h"

#include "funcapi.h"
#include "utils/memutils.h"

#include "access/htup_details.h"
#include "base/server_text.h"
#include "db/sql_args.h"
#include "message/content.h"

PG_FUNCTION_INFO_V1(acemq_queue_info);
PG_FUNCTION_INFO_V1(acemq_peek);

typedef struct Inspection
{
	const char *queue;
	QueueInfo info;
} Inspection;

typedef struct Peek
{
	const char *queue;
	int32 max_messages;
	FunctionCallInfo fcinfo; /* holds the result */
} Peek;

static void
inspect(BackendLink *link, void *arg)
{
	Inspection *inspection = arg;

	inspection->info = queue_inspect(link, inspection->queue);
}

Datum
acemq_queue_info(PG_FUNCTION_ARGS)
{
	Inspection inspection = {.queue = arg_queue(fcinfo)};
	TupleDesc row;
	Datum values[2];
	bool nulls[2] = {0};

	if (get_call_result_type(fcinfo, NULL, &row) != TYPEFUNC_COMPOSITE)
		elog(ERROR, "return type must be a row type");
	backend_link_run(inspect, &inspection, DT_NOEND);
	values[0] = Int64GetDatum(inspection.info.messages);
	values[1] = Int32GetDatum((int32) inspection.info.consumers);
	return HeapTupleGetDatum(heap_form_tuple(row, values, nulls));
}

static void
read_messages(BackendLink *link, void *arg)
{
	const Peek *peek = arg;
	const char *queue = server_text(peek->queue);
	QueueReader *reader = queue_reader_begin(link, peek->queue, true);
	MemoryContext per_message = AllocSetContextCreate(CurrentMemoryContext, "acemq peek", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(per_message);
	BrokerDelivery *delivery;
	Received message;

	queue_reader_expect(reader, peek->max_messages, 0);
	queue_reader_allow(reader, peek->max_messages);
	while ((delivery = queue_reader_next(reader, &message)) != NULL)
	{
		result_add_row(peek->fcinfo, message_value(&message, NULL, queue, delivery->redelivered));
		queue_reader_keep(reader, delivery);
		MemoryContextReset(per_message);
	}
	MemoryContextSwitchTo(caller);
	MemoryContextDelete(per_message);
	queue_reader_end(reader);
}

Datum
acemq_peek(PG_FUNCTION_ARGS)
{
	Peek peek = {.queue = arg_queue(fcinfo), .fcinfo = fcinfo};

	arg_not_null(fcinfo, 1, "max_messages");
	peek.max_messages = PG_GETARG_INT32(1);
	if (peek.max_messages < 0)
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"max_messages\" must not be negative"),
		         errhint("To read the whole queue, pass a number above its depth.")));
	InitMaterializedSRF(fcinfo, 0);
	backend_link_run(read_messages, &peek, DT_NOEND);
	return (Datum) 0;
}
