/*
 * test_inequivalent.c
 *		The broker's reasons for refusing a declaration, whole and cut short.
 */
#include "utils/memutils.h"
#include "wire/inequivalent.h"

#include "check.h"

/* Read a reason that ends in `value`, and check that no truncation of it is read. */
static WireField
read_reason(const char *value)
{
	char text[ACEMQ_ERROR_TEXT];
	char cut[ACEMQ_ERROR_TEXT + 3];
	int len = snprintf(text, sizeof(text),
	                   "406 PRECONDITION_FAILED - inequivalent arg 'x-a' for queue 'it's' in vhost '/': "
	                   "received the value 'classic' of type 'longstr' but current is %s",
	                   value);
	WireField current = {0};

	for (int i = 0; i < len; i++)
	{
		snprintf(cut, sizeof(cut), "%.*s...", i, text);
		CHECK(!inequivalent_argument(cut, &current));
	}
	CHECK(inequivalent_argument(text, &current) && strcmp(current.name, "x-a") == 0);
	return current;
}

static bool
is_string(WireField field, const char *text)
{
	return field.kind == WIRE_STRING && strcmp(field.value.string.data, text) == 0;
}

static void
test_forms(void)
{
	CHECK(read_reason("none").kind == WIRE_VOID);
	CHECK(is_string(read_reason("'none'"), "none"));
	CHECK(is_string(read_reason("the value '' of type 'longstr'"), ""));
	CHECK(read_reason("the value 'true' of type 'bool'").value.boolean);
}

static void
test_random_integers(unsigned seed)
{
	srand(seed);
	for (int i = 0; i < 50; i++)
	{
		long long number = (long long) rand() * (rand() - RAND_MAX / 2);
		char value[64];

		snprintf(value, sizeof(value), "the value '%lld' of type 'long'", number);
		CHECK(read_reason(value).value.integer == number);
	}
}

int
main(void)
{
	MemoryContextSwitchTo(AllocSetContextCreate(NULL, "test", ALLOCSET_DEFAULT_SIZES));
	RUN(test_forms());
	RUN(test_random_integers(1));
	return check_report();
}
