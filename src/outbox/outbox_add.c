/*
 * outbox_add.c
 *		outbox_add(), schedule_at() and schedule_in(): record a message in the caller's transaction.
 *
 * Never talks to the network, takes no lock that another caller would wait
 * for, and needs neither the worker nor the library to be preloaded.
 */
#include "base/acemq.h"

#include "base/compat.h"
#include "db/sql_args.h"
#include "outbox_args.h"
#include "outbox_insert.h"
#include "wire/ladder.h"

#include <math.h>

#include "fmgr.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

static Datum
add(FunctionCallInfo fcinfo, PayloadKind kind)
{
	OutboxMessage message;

	outbox_refuse_read_only("acemq.outbox_add()");
	outbox_args_read(fcinfo, 0, PG_NARGS(), kind, &message);
	outbox_record(&message);
	PG_RETURN_TEXT_P(message.message_id);
}

/* ---- schedule_at() and schedule_in() ---- */

/*
 * Two ways to wait: the row stays in the outbox until it is due (not_before),
 * or it goes out at once onto the ladder of rung queues, where it waits in the
 * broker (ladder_due_at).  The relay knows what either means.
 */

/* The time, then the arguments of outbox_add without not_before, then via. */
#define FIRST_OUTBOX_ARG 1
#define OUTBOX_ARGS      ARG_NOT_BEFORE
#define VIA_ARG          (FIRST_OUTBOX_ARG + OUTBOX_ARGS)

/* Of each part of an interval: more is out of range anyhow, and would overflow when added. */
#define MOST_YEARS 200

static bool
goes_onto_ladder(FunctionCallInfo fcinfo)
{
	char *via;

	if (PG_ARGISNULL(VIA_ARG))
		return false;
	via = text_to_cstring(PG_GETARG_TEXT_PP(VIA_ARG));
	if (pg_strcasecmp(via, "ladder") == 0)
		return true;
	if (pg_strcasecmp(via, "outbox") != 0)
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"via\" cannot be \"%s\"", via),
		         errhint("Use 'outbox' (the default: the message waits in the table), or 'ladder' (it waits in the "
		                 "broker).")));
	return false;
}

/*
 * Every hop writes the message anew and may be made by any AceMQ library:
 * these two are not carried along, and a rung has a time to live of its own.
 */
static void
refuse_what_the_ladder_drops(const OutboxMessage *message)
{
	if (message->expiration >= 0)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("argument \"expiration\" cannot be given together with via => 'ladder'"),
		                errdetail("A message on the ladder would expire on its way."),
		                errhint("Leave out via: the message then waits in the outbox and keeps its expiration.")));
	if (!message->persistent)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("argument \"persistent\" cannot be false together with via => 'ladder'"),
		                errdetail("Messages on the ladder are persistent."),
		                errhint("Leave out via: the message then waits in the outbox.")));
}

/* The ladder's messages have a type of their own; a routing key given as the type is a type that was given. */
static void
put_onto_ladder(FunctionCallInfo fcinfo, TimestampTz due, OutboxMessage *message)
{
	int type = FIRST_OUTBOX_ARG + ARG_TYPE;

	refuse_what_the_ladder_drops(message);
	if (PG_ARGISNULL(type) || VARSIZE_ANY_EXHDR(PG_GETARG_TEXT_PP(type)) == 0)
		message->type = cstring_to_text(LADDER_TYPE);
	message->on_ladder = true;
	message->ladder_due_at = due;

	/* Check them again with the ladder's headers, and again without the trace context. */
	message->headers = outbox_args_headers(fcinfo, FIRST_OUTBOX_ARG + ARG_HEADERS);
	outbox_headers_check(message);
	outbox_headers_add_trace(message, true);
}

/* Months and days are steps in the calendar of the session's time zone, as in `timestamptz + interval`. */
static TimestampTz
after_delay(TimestampTz now, Interval *delay)
{
	double years = Max(Max(fabs(delay->month / (double) MONTHS_PER_YEAR), fabs(delay->day / 366.0)),
	                   fabs(delay->time / ((double) USECS_PER_DAY * 366)));

	if (INTERVAL_NOT_FINITE(delay) || years > MOST_YEARS)
		return DT_NOEND;
	return DatumGetTimestampTz(
	    DirectFunctionCall2(timestamptz_pl_interval, TimestampTzGetDatum(now), IntervalPGetDatum(delay)));
}

static TimestampTz
due_time(FunctionCallInfo fcinfo, const char *argument, bool from_now, TimestampTz now)
{
	TimestampTz due;

	if (PG_ARGISNULL(0))
		ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("argument \"%s\" must not be null", argument),
		                errhint("Call acemq.outbox_add() for a message that is to leave at once.")));
	due = from_now ? after_delay(now, PG_GETARG_INTERVAL_P(0)) : PG_GETARG_TIMESTAMPTZ(0);
	arg_check_time(due, now, argument);
	return due;
}

static void
schedule(FunctionCallInfo fcinfo, PayloadKind kind, const char *argument, bool from_now, OutboxMessage *message)
{
	TimestampTz now = GetCurrentTimestamp();
	TimestampTz due = due_time(fcinfo, argument, from_now, now);
	bool ladder = goes_onto_ladder(fcinfo);

	outbox_args_read(fcinfo, FIRST_OUTBOX_ARG, OUTBOX_ARGS, kind, message);
	/* With a later time, a short delay could have passed, and the row would overtake earlier timers. */
	message->created_at = now;
	if (ladder)
		put_onto_ladder(fcinfo, due, message);
	else
		outbox_args_delay(message, due);
	outbox_record(message);
}

static Datum
schedule_at(FunctionCallInfo fcinfo, PayloadKind kind)
{
	OutboxMessage message;

	outbox_refuse_read_only("acemq.schedule_at()");
	schedule(fcinfo, kind, "due", false, &message);
	PG_RETURN_TEXT_P(message.message_id);
}

static Datum
schedule_in(FunctionCallInfo fcinfo, PayloadKind kind)
{
	OutboxMessage message;

	outbox_refuse_read_only("acemq.schedule_in()");
	schedule(fcinfo, kind, "delay", true, &message);
	PG_RETURN_TEXT_P(message.message_id);
}

/* ---- one SQL function for each type of payload ---- */

#define OVERLOAD(symbol, function, kind)                                                                               \
	PG_FUNCTION_INFO_V1(symbol);                                                                                       \
	Datum symbol(PG_FUNCTION_ARGS)                                                                                     \
	{                                                                                                                  \
		return function(fcinfo, kind);                                                                                 \
	}

OVERLOAD(acemq_outbox_add_text, add, PAYLOAD_TEXT)
OVERLOAD(acemq_outbox_add_json, add, PAYLOAD_JSON)
OVERLOAD(acemq_outbox_add_jsonb, add, PAYLOAD_JSONB)
OVERLOAD(acemq_outbox_add_bytea, add, PAYLOAD_BYTEA)
OVERLOAD(acemq_schedule_at_text, schedule_at, PAYLOAD_TEXT)
OVERLOAD(acemq_schedule_at_json, schedule_at, PAYLOAD_JSON)
OVERLOAD(acemq_schedule_at_jsonb, schedule_at, PAYLOAD_JSONB)
OVERLOAD(acemq_schedule_at_bytea, schedule_at, PAYLOAD_BYTEA)
OVERLOAD(acemq_schedule_in_text, schedule_in, PAYLOAD_TEXT)
OVERLOAD(acemq_schedule_in_json, schedule_in, PAYLOAD_JSON)
OVERLOAD(acemq_schedule_in_jsonb, schedule_in, PAYLOAD_JSONB)
OVERLOAD(acemq_schedule_in_bytea, schedule_in, PAYLOAD_BYTEA)
