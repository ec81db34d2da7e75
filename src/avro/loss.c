/*
 * loss.c
 *		How a scalar would differ after it is encoded as a type and decoded again.
 *
 * The encoder asks this to choose among the branches of a union that a value fits.
 */
#include "codec.h"

#include "utils/builtins.h"

#include <math.h>

/* Below this, a double holds every whole number. */
#define DOUBLE_WHOLE_LIMIT 0x1p53

static bool
prints_as(double number, AvroKind kind, const char *digits)
{
	return strcmp(digits, numeric_normalize(avro_float_to_numeric(number, kind))) == 0;
}

static AvroLoss
float_loss(AvroKind kind, Numeric value)
{
	const char *digits = numeric_normalize(value);
	double number = kind == AVRO_FLOAT ? strtof(digits, NULL) : strtod(digits, NULL);

	if (!prints_as(number, kind, digits))
		return kind == AVRO_FLOAT ? AVRO_LOSS_ROUNDED_FLOAT : AVRO_LOSS_ROUNDED;
	if (kind == AVRO_FLOAT && !prints_as(number, AVRO_DOUBLE, digits))
		return AVRO_LOSS_NEAR_FLOAT;
	if (fabs(number) > DOUBLE_WHOLE_LIMIT && strcmp(digits, psprintf("%.0f", number)) != 0)
		return AVRO_LOSS_NEAR_DOUBLE;
	return AVRO_LOSS_NONE;
}

/* Do the seconds of a time or interval have more than this many decimal places? */
static bool
is_finer(const char *string, size_t places)
{
	const char *point = strrchr(string, '.');
	size_t digits = point != NULL ? strspn(point + 1, "0123456789") : 0;

	return digits > places && strspn(point + 1 + places, "0") < digits - places;
}

static AvroLoss
time_loss(const AvroType *type, const char *string)
{
	const char *decoded;
	int64 number = 0;

	(void) avro_time_from_text(type, avro_bytes(string), &number);
	decoded = avro_time_to_text(type, number);
	if (decoded == NULL)
		return AVRO_LOSS_MEANING;
	if (is_finer(string, type->unit == 1 ? 6 : 3))
		return AVRO_LOSS_ROUNDED;

	/* Any offset will do, or the branch of a timestamptz would depend on the session's TimeZone. */
	if (type->logical == AVRO_TIMESTAMP && strpbrk(string + strcspn(string, ":"), "Zz+-") != NULL)
		return AVRO_LOSS_NONE;
	return strcmp(string, decoded) == 0 ? AVRO_LOSS_NONE : AVRO_LOSS_SPELLING;
}

/* Bytes, a fixed or a string, which was encoded as `bytes`. */
static AvroLoss
bytes_loss(const AvroType *type, const char *string, AvroBytes bytes)
{
	bool is_hex = strncmp(string, "\\x", 2) == 0;
	const char *duration = type->logical == AVRO_DURATION ? avro_duration_to_text(bytes) : NULL;

	if (type->logical == AVRO_UUID)
		return avro_compare_keys(avro_bytes(string), bytes) == 0 ? AVRO_LOSS_NONE : AVRO_LOSS_SPELLING;
	if (duration != NULL && !is_hex)
	{
		if (is_finer(string, 3))
			return AVRO_LOSS_ROUNDED;
		return strcmp(string, duration) == 0 ? AVRO_LOSS_NONE : AVRO_LOSS_SPELLING;
	}
	if (duration != NULL || !is_hex)
		return AVRO_LOSS_MEANING;
	return string[2 + strspn(string + 2, "0123456789abcdef")] == '\0' ? AVRO_LOSS_NONE : AVRO_LOSS_SPELLING;
}

/* The value must fit the type.  `bytes` is its content, if the type is bytes, a fixed or a string. */
AvroLoss
avro_loss(const AvroType *type, const JsonbValue *value, AvroBytes bytes)
{
	bool is_float = type->kind == AVRO_FLOAT || type->kind == AVRO_DOUBLE;
	const char *string;
	int64 number;

	if (value->type == jbvNumeric && is_float)
		return float_loss(type->kind, value->val.numeric);
	if (value->type == jbvNumeric && avro_is_time(type) && avro_integer(value->val.numeric, type->kind, &number))
		return avro_time_to_text(type, number) != NULL ? AVRO_LOSS_MEANING : AVRO_LOSS_NONE;
	if (value->type != jbvString || is_float || type->kind == AVRO_ENUM ||
	    (type->kind == AVRO_STRING && type->logical == AVRO_PLAIN))
		return AVRO_LOSS_NONE;
	string = pnstrdup(value->val.string.val, value->val.string.len);
	return avro_is_time(type) ? time_loss(type, string) : bytes_loss(type, string, bytes);
}
