/*
 * ages.c
 *		How old the messages of a queue are at their delivery.  Each body is a JSON string
 *		that begins with the time of its making, in seconds since 1970.
 */
#include "bench.h"

#include <stdio.h>

static double *ages;

static void
note_age(const char *body, size_t length, double when)
{
	uint64_t number = consumer_count();

	(void) when;
	if (length > 1 && number < (uint64_t) options.count)
		ages[number] = wall_clock() - strtod(body + 1, NULL);
}

/* In milliseconds, named by the number of the message. */
void
run_ages(void)
{
	double deadline = now() + options.timeout_s;

	ages = calloc(options.count, sizeof(double));
	consumer_start(note_age);
	while (consumer_count() < (uint64_t) options.count)
	{
		if (now() > deadline)
			die("not all of %d messages were delivered", options.count);
		sleep_until(now() + 0.05);
	}
	for (int i = 0; i < options.count; i++)
		printf("%d=%.3f\n", i, ages[i] * 1000);
}
