/*
 * main.c
 *		baseline PROGRAM [name=value ...]: one measurement, printed as a line of
 *		name=value pairs.  test/bench runs it; see there for what is compared.
 *
 *		publish    rate of a plain publisher with confirms
 *		watch      rate of the relay, resumed by this program
 *		latency    from commit to delivery, and from publish
 *		ages       from the time in each body to its delivery
 *		poller     a relay written by hand, for the table hand_written
 *		service    a consumer that deduplicates, inserts, commits and acknowledges
 *		arrays     the same with one statement on arrays of ids and bodies
 *		trickle    from publish to the committed effect
 *		arrivals   a publisher of messages at random times
 *		delay      a proxy that adds to the time of a round trip
 *
 * May depend on: bench.h.
 */
#include "bench.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

Options options = {
    .vhost = "/",
    .user = "guest",
    .database = "",
    .exchange = "orders",
    .routing_key = "order.placed",
    .queue = "",
    .origin = "",
    .count = 1000,
    .window = 1,
    .body = 300,
    .burst = 1,
    .keys = 1,
    .gap_us = 5000,
    .timeout_s = 600,
};

static const struct
{
	const char *name;
	const char **text;
	int *number;
} names[] = {
    {"port", NULL, &options.port},           {"vhost", &options.vhost, NULL},
    {"user", &options.user, NULL},           {"database", &options.database, NULL},
    {"exchange", &options.exchange, NULL},   {"routing_key", &options.routing_key, NULL},
    {"queue", &options.queue, NULL},         {"origin", &options.origin, NULL},
    {"count", NULL, &options.count},         {"window", NULL, &options.window},
    {"body", NULL, &options.body},           {"burst", NULL, &options.burst},
    {"gap_us", NULL, &options.gap_us},       {"from_call", NULL, &options.from_call},
    {"timeout_s", NULL, &options.timeout_s}, {"listener", NULL, &options.listener},
    {"socket", &options.socket, NULL},       {"traceparent", &options.traceparent, NULL},
    {"keys", NULL, &options.keys},
};

static const struct
{
	const char *name;
	void (*run)(void);
} programs[] = {
    {"publish", run_publish}, {"watch", run_watch},       {"latency", run_latency}, {"poller", run_poller},
    {"service", run_service}, {"trickle", run_trickle},   {"delay", run_delay},     {"arrays", run_array_service},
    {"ages", run_ages},       {"arrivals", run_arrivals},
};

#define LENGTH(array) (sizeof(array) / sizeof((array)[0]))

void
die(const char *format, ...)
{
	va_list arguments;

	va_start(arguments, format);
	fprintf(stderr, "baseline: ");
	vfprintf(stderr, format, arguments);
	fprintf(stderr, "\n");
	va_end(arguments);
	exit(1);
}

static double
clock_seconds(clockid_t clock)
{
	struct timespec at;

	clock_gettime(clock, &at);
	return at.tv_sec + at.tv_nsec / 1e9;
}

double
now(void)
{
	return clock_seconds(CLOCK_MONOTONIC);
}

double
wall_clock(void)
{
	return clock_seconds(CLOCK_REALTIME);
}

void
sleep_until(double when)
{
	struct timespec at = {.tv_sec = (time_t) when, .tv_nsec = (long) ((when - (time_t) when) * 1e9)};

	while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, NULL) != 0)
		;
}

static void
read_option(const char *argument)
{
	const char *value = strchr(argument, '=');

	for (size_t i = 0; value != NULL && i < LENGTH(names); i++)
	{
		size_t length = strlen(names[i].name);

		if ((size_t) (value - argument) != length || strncmp(argument, names[i].name, length) != 0)
			continue;
		if (names[i].text != NULL)
			*names[i].text = value + 1;
		else
			*names[i].number = atoi(value + 1);
		return;
	}
	die("unknown option %s", argument);
}

int
main(int argc, char **argv)
{
	options.password = getenv("BENCH_PASSWORD");
	for (int i = 2; i < argc; i++)
		read_option(argv[i]);
	for (size_t i = 0; argc > 1 && i < LENGTH(programs); i++)
	{
		if (strcmp(argv[1], programs[i].name) != 0)
			continue;
		programs[i].run();
		return 0;
	}
	die("the first argument names a program; see main.c");
}
