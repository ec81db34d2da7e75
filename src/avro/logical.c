/*
 * logical.c
 *		Avro's numbers and logical types in the form that to_jsonb() gives them.
 *
 * Nothing here depends on a setting.  That is why dates and times have their own parser: the
 * server's follows DateStyle, TimeZone and timezone_abbreviations, and accepts "now".
 */
#include "codec.h"

#include "catalog/pg_type.h"
#include "common/int.h"
#include "common/shortest_dec.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/date.h"
#include "utils/datetime.h"
#include "utils/json.h"

#define EPOCH_DAYS (POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE)

/* Enough for AVRO_MAX_PRECISION digits and a sign. */
#define MAX_DECIMAL_BYTES 416

/* Call a type's input function; false if it refuses the string. */
bool
avro_try_input(PGFunction input, AvroBytes string, Datum *result)
{
	MemoryContext context = CurrentMemoryContext;
	volatile bool valid = true;

	PG_TRY();
	{
		*result = DirectFunctionCall3(input, CStringGetDatum(pnstrdup(string.data, string.len)),
		                              ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1));
	}
	PG_CATCH();
	{
		(void) avro_catch(context);
		valid = false;
	}
	PG_END_TRY();
	return valid;
}

static Numeric
numeric_of(const char *digits)
{
	return DatumGetNumeric(
	    DirectFunctionCall3(numeric_in, CStringGetDatum(digits), ObjectIdGetDatum(InvalidOid), Int32GetDatum(-1)));
}

/* False unless the value is a whole number in the range of an int or long. */
bool
avro_integer(Numeric value, AvroKind kind, int64 *result)
{
	char *digits = numeric_normalize(value);
	char *end;
	bool valid;

	errno = 0;
	*result = strtoi64(digits, &end, 10);
	valid = errno == 0 && *end == '\0' && (kind == AVRO_LONG || *result == (int32) *result);
	pfree(digits);
	return valid;
}

/* The shortest number that reads back as this finite float or double. */
Numeric
avro_float_to_numeric(double value, AvroKind kind)
{
	char digits[DOUBLE_SHORTEST_DECIMAL_LEN];

	if (kind == AVRO_FLOAT)
		(void) float_to_shortest_decimal_buf((float) value, digits);
	else
		(void) double_to_shortest_decimal_buf(value, digits);
	return numeric_of(digits);
}

/* Negate a big-endian two's complement number. */
static void
negate(uint8 *bytes, int len)
{
	int carry = 1;

	for (int i = len - 1; i >= 0; i--, carry >>= 8)
	{
		carry += (uint8) ~bytes[i];
		bytes[i] = (uint8) carry;
	}
}

/* Drop the leading bytes that only repeat the sign. */
static AvroBytes
trim_sign(AvroBytes bytes)
{
	while (bytes.len > 1 && (uint8) bytes.data[0] == (IS_HIGHBIT_SET(bytes.data[1]) ? 0xFF : 0))
		bytes = (AvroBytes){bytes.data + 1, bytes.len - 1};
	return bytes;
}

/* NULL if the number is too long for any precision. */
Numeric
avro_decimal_to_numeric(const AvroType *type, AvroBytes bytes)
{
	bool negative = bytes.len > 0 && IS_HIGHBIT_SET(bytes.data[0]);
	uint8 rest[MAX_DECIMAL_BYTES];
	char digits[3 * MAX_DECIMAL_BYTES];
	char *out = digits + sizeof(digits);

	bytes = trim_sign(bytes);
	if ((Size) bytes.len > MAX_DECIMAL_BYTES)
		return NULL;
	memcpy(rest, bytes.data, bytes.len);
	if (negative)
		negate(rest, bytes.len);

	/* Long division by ten yields the digits from the right. */
	*--out = '\0';
	for (int first = 0, place = 0; first < bytes.len || place <= type->scale; place++)
	{
		unsigned remainder = 0;

		for (int i = first; i < bytes.len; i++)
		{
			remainder = remainder * 256 + rest[i];
			rest[i] = remainder / 10;
			remainder %= 10;
		}
		if (place == type->scale)
			*--out = '.';
		*--out = (char) ('0' + remainder);
		if (first < bytes.len && rest[first] == 0)
			first++;
	}
	if (negative)
		*--out = '-';
	return numeric_of(out);
}

/* False if the value would have to be rounded, or exceeds the precision. */
bool
avro_decimal_from_numeric(const AvroType *type, Numeric value, AvroBytes *bytes)
{
	const char *number = numeric_normalize(value);
	const char *digit = number + strspn(number, "-0");
	int whole = strcspn(digit, ".");
	int len = type->kind == AVRO_FIXED ? type->size : type->precision / 2 + 1;
	uint8 *out;

	if (whole > type->precision - type->scale || strlen(digit) > whole + 1 + type->scale)
		return false;
	out = palloc0(len);
	for (int place = 0; place < whole + type->scale; place++)
	{
		int carry;

		digit += *digit == '.';
		carry = *digit != '\0' ? *digit++ - '0' : 0;
		for (int i = len - 1; i >= Max(0, len - MAX_DECIMAL_BYTES); i--, carry >>= 8)
		{
			carry += out[i] * 10;
			out[i] = (uint8) carry;
		}
	}
	if (number[0] == '-')
		negate(out, len);
	*bytes = (AvroBytes){(char *) out, len};
	if (type->kind != AVRO_FIXED)
		*bytes = trim_sign(*bytes);
	return true;
}

/* A date, time or timestamp; NULL if PostgreSQL's type cannot hold it. */
char *
avro_time_to_text(const AvroType *type, int64 value)
{
	const int utc = 0;
	char buffer[MAXDATELEN + 1];

	if (type->logical == AVRO_DATE)
	{
		value -= EPOCH_DAYS;
		return IS_VALID_DATE(value) ? pstrdup(JsonEncodeDateTime(buffer, DateADTGetDatum(value), DATEOID, NULL)) : NULL;
	}
	if (pg_mul_s64_overflow(value, type->unit, &value))
		return NULL;
	if (type->logical == AVRO_TIME)
	{
		if (value < 0 || value >= USECS_PER_DAY)
			return NULL;
		return pstrdup(JsonEncodeDateTime(buffer, TimeADTGetDatum(value), TIMEOID, NULL));
	}
	if (pg_sub_s64_overflow(value, EPOCH_DAYS * USECS_PER_DAY, &value) || !IS_VALID_TIMESTAMP(value))
		return NULL;
	return pstrdup(JsonEncodeDateTime(buffer, TimestampGetDatum(value),
	                                  type->logical == AVRO_TIMESTAMP ? TIMESTAMPTZOID : TIMESTAMPOID, &utc));
}

/* Consume one of these characters. */
static bool
scan_char(const char **at, const char *choices)
{
	if (**at == '\0' || strchr(choices, **at) == NULL)
		return false;
	(*at)++;
	return true;
}

static bool
scan_number(const char **at, int min_digits, int max_digits, int *number)
{
	int digits = 0;

	for (*number = 0; digits < max_digits && isdigit((unsigned char) **at); digits++)
		*number = *number * 10 + (*(*at)++ - '0');
	return digits >= min_digits;
}

/* YYYY-MM-DD, as days since 1970. */
static bool
scan_date(const char **at, bool before_christ, int64 *days)
{
	int year;
	int month;
	int day;

	if (!scan_number(at, 4, 7, &year) || !scan_char(at, "-") || !scan_number(at, 2, 2, &month) || !scan_char(at, "-") ||
	    !scan_number(at, 2, 2, &day) || year == 0)
		return false;
	if (before_christ)
		year = 1 - year;
	if (month < 1 || month > MONTHS_PER_YEAR || day < 1 || day > day_tab[isleap(year)][month - 1] ||
	    !IS_VALID_JULIAN(year, month, day))
		return false;
	*days = date2j(year, month, day) - UNIX_EPOCH_JDATE;
	return true;
}

/* HH[:MM[:SS[.fraction]]], a time of day or an offset.  Only an offset may lack the minutes or their colon. */
static bool
scan_time(const char **at, bool is_offset, int64 *microseconds)
{
	int hour;
	int minute = 0;
	int second = 0;
	int fraction = 0;

	if (!scan_number(at, 2, 2, &hour) || (!is_offset && **at != ':'))
		return false;
	if ((scan_char(at, ":") || isdigit((unsigned char) **at)) && !scan_number(at, 2, 2, &minute))
		return false;
	if (scan_char(at, ":"))
	{
		if (!scan_number(at, 2, 2, &second))
			return false;
		if (!is_offset && scan_char(at, "."))
			for (int weight = USECS_PER_SEC / 10; isdigit((unsigned char) **at); weight /= 10)
				fraction += weight * (*(*at)++ - '0');
	}
	*microseconds = hour * USECS_PER_HOUR + minute * USECS_PER_MINUTE + second * USECS_PER_SEC + fraction;
	return hour < HOURS_PER_DAY && minute < MINS_PER_HOUR && second < SECS_PER_MINUTE;
}

/* What follows the date of a timestamp.  Without an offset it is in UTC. */
static bool
scan_timestamp(const char **at, const AvroType *type, int64 days, int64 *value)
{
	int64 time;
	int64 offset = 0;

	if (!scan_char(at, "Tt ") || !scan_time(at, false, &time))
		return false;
	if (type->logical == AVRO_TIMESTAMP && !scan_char(at, "Zz"))
	{
		bool west = **at == '-';

		if (scan_char(at, "+-") && !scan_time(at, true, &offset))
			return false;
		offset = west ? -offset : offset;
	}
	return !pg_mul_s64_overflow(days, USECS_PER_DAY / type->unit, value) &&
	       !pg_add_s64_overflow(*value, time / type->unit - offset / type->unit, value);
}

/* A date, time or timestamp in ISO 8601.  What is finer than the type's unit is dropped. */
bool
avro_time_from_text(const AvroType *type, AvroBytes string, int64 *value)
{
	const char *at = pnstrdup(string.data, string.len);
	const char *era = strstr(at, " BC");

	if (type->logical == AVRO_TIME)
	{
		if (!scan_time(&at, false, value))
			return false;
		*value /= type->unit;
		return *at == '\0';
	}
	if (!scan_date(&at, era != NULL, value) ||
	    (type->logical != AVRO_DATE && !scan_timestamp(&at, type, *value, value)))
		return false;
	return strcmp(at, era != NULL ? " BC" : "") == 0;
}

/* A duration is months, days and milliseconds, each in four bytes.  NULL if an interval cannot hold it. */
char *
avro_duration_to_text(AvroBytes bytes)
{
	Interval interval = {.month = (int32) avro_get_little_endian(bytes.data, 4),
	                     .day = (int32) avro_get_little_endian(bytes.data + 4, 4),
	                     .time = (int64) avro_get_little_endian(bytes.data + 8, 4) * 1000};
	struct pg_itm parts;
	char buffer[MAXDATELEN + 1];

	if (interval.month < 0 || interval.day < 0)
		return NULL;
	interval2itm(interval, &parts);
	EncodeInterval(&parts, INTSTYLE_POSTGRES, buffer);
	return pstrdup(buffer);
}

/* IntervalStyle only changes what a leading minus means, and a duration has none. */
bool
avro_duration_from_text(AvroBytes string, AvroBytes *bytes)
{
	char *out = palloc(AVRO_DURATION_SIZE);
	Interval *interval;
	Datum datum;

	if ((string.len > 0 && string.data[0] == '-') || !avro_try_input(interval_in, string, &datum))
		return false;
	interval = DatumGetIntervalP(datum);
	if (interval->month < 0 || interval->day < 0 || interval->time < 0 || interval->time / 1000 > PG_UINT32_MAX)
		return false;
	avro_put_little_endian(out, 4, interval->month);
	avro_put_little_endian(out + 4, 4, interval->day);
	avro_put_little_endian(out + 8, 4, interval->time / 1000);
	*bytes = (AvroBytes){out, AVRO_DURATION_SIZE};
	return true;
}
