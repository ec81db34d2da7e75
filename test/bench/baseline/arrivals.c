/*
 * arrivals.c
 *		A publisher of independent messages, which come at random times.  Those are the same
 *		in each run.  Each body is a JSON string that begins with the time of its publication.
 */
#include "bench.h"

#include <math.h>
#include <stdio.h>

/* Publish `count` messages, on average `gap_us` apart, each with one of `keys` routing keys. */
void
run_arrivals(void)
{
	static char key[16];
	Publisher publisher;
	char *body = malloc(options.body + 1);
	double due;

	publisher_open(&publisher);
	options.routing_key = key;
	srand48(1);
	due = now();
	for (int i = 0; i < options.count; i++)
	{
		due -= log(1 - drand48()) * options.gap_us / 1e6;
		sleep_until(due);
		snprintf(key, sizeof(key), "%d", (int) (drand48() * options.keys));
		snprintf(body, options.body + 1, "\"%-*.6f\"", options.body - 2, wall_clock());
		publish(&publisher, body, options.body);
		take_confirms(&publisher, in_flight(&publisher) >= (uint64_t) options.window);
	}
	while (in_flight(&publisher) > 0)
		take_confirms(&publisher, true);
	free(body);
}
