/*
 * test_retry_after.c
 *		Retry-After as applications write it, and spoiled at random.
 */
#include "../../managed/endpoint/retry_after.h"

#include <time.h>

#include "check.h"

#define NOW        INT64CONST(1799508300) /* Sat, 09 Jan 2027 15:25:00 GMT */
#define UNREADABLE RETRY_AFTER_MIN_MS

static const struct
{
	const char *value;
	int64 delay_ms;
} examples[] = {
    {"30", 30000},
    {"30.0", 30000},
    {"29.503", 29503},
    {"0", RETRY_AFTER_MIN_MS},
    {".25", RETRY_AFTER_MIN_MS},
    {"-5", RETRY_AFTER_MIN_MS},
    {"1000000000", RETRY_AFTER_MAX_MS},
    {"1000000001", RETRY_AFTER_MIN_MS},
    {"1799508330", 30000},
    {"1799508330.5", 30500},
    {"1.79950833E9", 30000},
    {"1799508330250", 30250},
    {"1e999", RETRY_AFTER_MAX_MS},
    {"Sat, 09 Jan 2027 15:25:30 GMT", 30000},
    {"Sat, 9 Jan 2027 15:25:30 UTC", 30000},
    {"Saturday, 09-Jan-27 15:25:30 GMT", 30000},
    {"Sat Jan  9 15:25:30 2027", 30000},
    {"Sun Jan 10 2027 00:25:30 GMT+0900 (Japan Standard Time)", 30000},
    {"Sun, 10 Jan 2027 00:25:30 GMT+0900", 30000},
    {"Sat, 09 Jan 2027 11:55:30 -0330", 30000},
    {"2027-01-09T15:25:29.503Z", 30000},
    {"2027-01-10 00:25:30 +0900 JST m=+30.1", 30000},
    {"2027-01-09 16:25:30+01", 30000},
    {"", UNREADABLE},
    {"soon", UNREADABLE},
    {"inf", UNREADABLE},
    {"NaN", UNREADABLE},
    {"0x30", UNREADABLE},
    {"30,5", UNREADABLE},
    {"30.5.1", UNREADABLE},
    {"3000ms", UNREADABLE},
    {"2027-01-10", UNREADABLE},
    {"2027-01-10T00:25:30", UNREADABLE},
    {"Sun, 10 Jan 2027 00:25:30", UNREADABLE},
    {"Sat, 09 Jan 2027 23:25:30 CST", UNREADABLE},
    {"Sun, 10 Jan 2027 00:25:30 GMT+9", UNREADABLE},
    {"Sun, 10 Jan 2027 00:25:30 GMT+09001", UNREADABLE},
    {"Tue, 30 Feb 2027 00:25:30 GMT", UNREADABLE},
};

static void
test_examples(void)
{
	for (int i = 0; i < lengthof(examples); i++)
		CHECK_CASE(retry_after_ms(examples[i].value, NOW) == examples[i].delay_ms, examples[i].value);
}

static void
test_a_number_gives_its_delay_in_each_unit(void)
{
	for (int i = 0; i < 10000; i++)
	{
		int64 now = NOW + random() % 1000000000;
		long long delay_ms = RETRY_AFTER_MIN_MS + random() % (RETRY_AFTER_MAX_MS - RETRY_AFTER_MIN_MS);
		char values[3][32];

		snprintf(values[0], sizeof(values[0]), "%lld.%03lld", delay_ms / 1000, delay_ms % 1000);
		snprintf(values[1], sizeof(values[1]), "%lld.%03lld", now + delay_ms / 1000, delay_ms % 1000);
		snprintf(values[2], sizeof(values[2]), "%lld", 1000 * now + delay_ms);
		for (int unit = 0; unit < lengthof(values); unit++)
			CHECK_CASE(retry_after_ms(values[unit], now) == delay_ms, values[unit]);
	}
}

static void
test_a_date_gives_its_delay_in_each_zone(void)
{
	static const char *const patterns[] = {"%a, %d %b %Y %T %z", "%A, %d-%b-%y %T GMT%z",
	                                       "%a %b %d %Y %T GMT%z (Local Time)", "%FT%T%z", "%F %T %z"};

	for (int i = 0; i < 10000; i++)
	{
		int64 now = NOW + random() % 1000000000;
		int64 delay_s = 1 + random() % (RETRY_AFTER_MAX_MS / 1000);
		long offset_s = (random() % 105 - 48) * 15 * 60;
		time_t local = now + delay_s + offset_s;
		struct tm fields = *gmtime(&local);
		char value[64];

		fields.tm_gmtoff = offset_s;
		strftime(value, sizeof(value), patterns[i % lengthof(patterns)], &fields);
		CHECK_CASE(retry_after_ms(value, now) == 1000 * delay_s, value);
	}
}

/* Each is allocated with its own length, so that the sanitizer sees a read beyond it. */
static void
test_a_spoiled_value_stays_within_the_bounds(void)
{
	for (int i = 0; i < 100000; i++)
	{
		const char *good = examples[i % lengthof(examples)].value;
		char *value = strndup(good, random() % (2 * strlen(good) + 1));
		Size length = strlen(value);
		int64 delay_ms;

		for (int changes = random() % 3; changes > 0 && length > 0; changes--)
			value[random() % length] = random() % 2 ? "0123456789+-:. "[random() % 15] : (char) random();
		delay_ms = retry_after_ms(value, NOW);
		CHECK_CASE(delay_ms >= RETRY_AFTER_MIN_MS && delay_ms <= RETRY_AFTER_MAX_MS, value);
		free(value);
	}
}

int
main(void)
{
	srandom(1);
	RUN(test_examples());
	RUN(test_a_number_gives_its_delay_in_each_unit());
	RUN(test_a_date_gives_its_delay_in_each_zone());
	RUN(test_a_spoiled_value_stays_within_the_bounds());
	return check_report();
}
