/*
 * sql_args.c
 *		Arguments of SQL functions that are not STRICT.
 *
 * May depend on: acemq.h, compat.h.
 */
#include "sql_args.h"

#include "base/compat.h"

#include "access/htup_details.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "nodes/execnodes.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"
#include "utils/tuplestore.h"

#define HUNDRED_YEARS_MS (INT64CONST(36525) * 24 * 60 * 60 * 1000)
#define HUNDRED_YEARS    (HUNDRED_YEARS_MS * 1000)

void
arg_not_null(FunctionCallInfo fcinfo, int n, const char *name)
{
	if (PG_ARGISNULL(n))
		ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("argument \"%s\" must not be null", name),
		                errhint("Pass a value, or leave the argument out if it has a default.")));
}

text *
arg_text(FunctionCallInfo fcinfo, int n, const char *name)
{
	arg_not_null(fcinfo, n, name);
	return PG_GETARG_TEXT_PP(n);
}

text *
arg_filled_text(FunctionCallInfo fcinfo, int n, const char *name)
{
	text *value = arg_text(fcinfo, n, name);

	if (VARSIZE_ANY_EXHDR(value) == 0)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"%s\" must not be empty", name),
		                errhint("Pass at least one character.")));
	return value;
}

text *
arg_short_text(FunctionCallInfo fcinfo, int n, const char *name, int max_chars, const char *hint)
{
	text *value = arg_filled_text(fcinfo, n, name);
	int bytes = VARSIZE_ANY_EXHDR(value);

	/* No character is shorter than a byte. */
	if (bytes > max_chars && pg_mbstrlen_with_len(VARDATA_ANY(value), bytes) > max_chars)
		ereport(ERROR, (errcode(ERRCODE_STRING_DATA_RIGHT_TRUNCATION), errmsg("argument \"%s\" is too long", name),
		                errdetail("It must not be longer than %d characters.", max_chars), errhint("%s", hint)));
	return value;
}

int64
arg_interval_ms(FunctionCallInfo fcinfo, int n, const char *name, int64 min_ms)
{
	Interval *span;
	double ms;

	arg_not_null(fcinfo, n, name);
	span = PG_GETARG_INTERVAL_P(n);

	/* In floating point first: the three fields together may be beyond int64. */
	ms = span->time / 1000.0 + (span->month * 30.0 + span->day) * (SECS_PER_DAY * 1000.0);
	if (INTERVAL_NOT_FINITE(span) || ms < min_ms || ms > HUNDRED_YEARS_MS)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"%s\" is out of range", name),
		                errhint("Pass an interval between %lld ms and 100 years.", (long long) min_ms)));
	return (int64) ms;
}

void
arg_check_time(TimestampTz time, TimestampTz now, const char *argument)
{
	if (TIMESTAMP_NOT_FINITE(time) || time > now + HUNDRED_YEARS || time < now - HUNDRED_YEARS)
		ereport(ERROR,
		        (errcode(ERRCODE_DATETIME_VALUE_OUT_OF_RANGE), errmsg("argument \"%s\" is out of range", argument),
		         errhint("Use a finite time at most 100 years away.")));
}

void
result_add_row(FunctionCallInfo fcinfo, Datum row)
{
	HeapTupleHeader header = DatumGetHeapTupleHeader(row);
	HeapTupleData tuple = {.t_len = HeapTupleHeaderGetDatumLength(header), .t_data = header};

	CHECK_FOR_INTERRUPTS();
	tuplestore_puttuple(((ReturnSetInfo *) fcinfo->resultinfo)->setResult, &tuple);
}
