/*
 * key_hash.c
 *		Hashes the value of an ordering key, so that all its spellings agree.
 *
 * Senders write one key in different ways: 42, 42.0 or "42", and a UUID in either case.  The manual's
 * "When two keys are the same" has the rule, and _test_spelling() follows it for test_drain().
 * Stored lanes are these hashes, so a change needs a new LANE_VERSION in place.c.
 */
#include "key_hash.h"

#include <ctype.h>

#include "common/hashfn.h"

#define UUID_PATTERN "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"

/* Each level reads its text again.  Keys that differ only below this one wait for each other. */
#define MAX_DEPTH 8

#define MAX_EXPONENT (PG_INT64_MAX / 4)

/* The seeds that keep the kinds of values apart. */
typedef enum Kind
{
	KIND_TEXT,
	KIND_POSITIVE,
	KIND_NEGATIVE,
	KIND_NULL,
	KIND_CONTAINER
} Kind;

typedef struct Container
{
	int depth;
	uint64 sum; /* of its members' hashes, so that the order of an object does not matter */
} Container;

static uint64
mix(uint64 seed, const void *data, Size len)
{
	return hash_bytes_extended(data, (int) len, seed);
}

/* Hashes the significant digits and the place of the point, so that no number is rounded or written out. */
static uint64
hash_number(WireBytes number)
{
	char *digits = pnstrdup(number.data, number.len);
	const char *next = digits + (number.data[0] == '-');
	int64 point = (int64) strspn(next, "0123456789");
	Size count = 0;
	uint64 hash;

	for (; *next != '\0' && *next != 'e' && *next != 'E'; next++)
	{
		if (*next == '0' && count == 0)
			point--;
		else if (*next != '.')
			digits[count++] = *next;
	}
	if (*next != '\0')
	{
		int64 exponent = strtoll(next + 1, NULL, 10);

		point += Max(Min(exponent, MAX_EXPONENT), -MAX_EXPONENT);
	}
	while (count > 0 && digits[count - 1] == '0')
		count--;
	hash = mix(number.data[0] == '-' ? KIND_NEGATIVE : KIND_POSITIVE, digits, count);
	pfree(digits);
	return count > 0 ? mix(hash, &point, sizeof(point)) : KIND_POSITIVE;
}

/* The place of the first byte from `start` on that is no digit up to `highest`. */
static int
skip_digits(WireBytes text, int start, char highest)
{
	while (start < text.len && text.data[start] >= '0' && text.data[start] <= highest)
		start++;
	return start;
}

/* Is it a number as programs print one, such as 42, 42.0 or 1.5?  Texts such as 007 and 1.10 are names. */
static bool
is_printed_number(WireBytes text)
{
	int start = text.len > 0 && text.data[0] == '-';
	int point = skip_digits(text, start, '9');

	if (point == start || (text.data[start] == '0' && point > start + 1))
		return false;
	if (point == text.len)
		return true;
	if (text.data[point] != '.' || point + 1 == text.len || skip_digits(text, point + 1, '9') < text.len)
		return false;
	return text.data[text.len - 1] != '0' || skip_digits(text, point + 1, '0') == text.len;
}

/* If the text is a UUID, copy it in lower case. */
static bool
read_uuid(WireBytes text, char *uuid)
{
	if (text.len != sizeof(UUID_PATTERN) - 1)
		return false;
	for (int i = 0; i < text.len; i++)
	{
		unsigned char c = (unsigned char) text.data[i];

		if (UUID_PATTERN[i] == '-' ? c != '-' : !isxdigit(c))
			return false;
		uuid[i] = (char) pg_ascii_tolower(c);
	}
	return true;
}

uint64
key_hash_of_text(WireBytes text)
{
	char uuid[sizeof(UUID_PATTERN)];

	if (is_printed_number(text))
		return hash_number(text);
	return mix(KIND_TEXT, read_uuid(text, uuid) ? uuid : text.data, text.len);
}

static uint64 hash_value(WireBytes value, int depth);

static void
add_member(int index, WireBytes name, WireBytes value, void *argument)
{
	Container *container = argument;
	WireBytes place = name.data != NULL ? json_string_text(name) : (WireBytes){(const char *) &index, sizeof(index)};

	container->sum += mix(hash_value(value, container->depth + 1), place.data, place.len);
}

static uint64
hash_value(WireBytes value, int depth)
{
	Container container = {depth};

	if (json_is_container(value))
	{
		if (depth < MAX_DEPTH)
			(void) json_visit_members(value, add_member, &container);
		return mix(KIND_CONTAINER + container.sum, value.data, 1);
	}
	if (json_is_null(value))
		return KIND_NULL;
	if (value.data[0] == '"')
		return key_hash_of_text(json_string_text(value));
	return value.data[0] == 't' || value.data[0] == 'f' ? key_hash_of_text(value) : hash_number(value);
}

uint64
key_hash_of_json(WireBytes value)
{
	return hash_value(value, 0);
}
