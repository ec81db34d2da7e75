/*
 * latency.c
 *		From the publish, or from the commit, to the delivery: one process, one
 *		clock.
 *
 * The sides take turns within a run: a shared machine can be twice as fast as it
 * was a minute ago, and all are to have the same of it.
 *
 *		outbox   a transaction with outbox_add
 *		plain    a transaction with the hand-written INSERT, then a publish: what the
 *		         same application does without an outbox
 *
 * Messages go out in bursts: so many rows, so many publishes in a row.  The time
 * counts from the moment COMMIT has returned, or with from_call from before BEGIN.
 *
 * May depend on: bench.h.
 */
#include "bench.h"

#include <stdio.h>
#include <string.h>

#define DIGITS 10
/* The first ones find cold caches, on every side. */
#define WARM_UP_SHARE   20
#define BURSTS_PER_TURN 100
/* What the other side's last messages have left to do is not to be in the way. */
#define PAUSE_SECONDS 0.05

typedef enum Side
{
	OUTBOX,
	PLAIN,
	SIDES
} Side;

typedef struct Times
{
	Side side;
	double began; /* what the latency counts from */
	double arrived;
} Times;

static Times *times;

/* A JSON string: the number first, so that the delivery can be told. */
static void
put_number(char *body, int number)
{
	char digits[DIGITS + 2];

	snprintf(digits, sizeof(digits), "%0*d", DIGITS, number);
	memcpy(body + 1, digits, DIGITS);
}

static void
note_delivery(const char *body, size_t length, double when)
{
	int number = length > DIGITS ? atoi(body + 1) : -1;

	if (number < 0 || number >= options.count)
		die("a delivery that is none of ours");
	if (times[number].arrived == 0)
		times[number].arrived = when;
}

static void
begin(void)
{
	times = calloc(options.count, sizeof(Times));
	consumer_start(note_delivery);
	sleep_until(now() + 0.1);
}

/* Until all of the first `sent` have come, looking that often. */
static void
await_deliveries(int sent, double interval)
{
	double deadline = now() + options.timeout_s;

	while (consumer_count() < (uint64_t) sent)
	{
		if (now() > deadline)
			die("%llu of %d messages were delivered", (unsigned long long) consumer_count(), sent);
		sleep_until(now() + interval);
	}
}

/* ---- what comes out ---- */

static int
compare(const void *a, const void *b)
{
	double x = *(const double *) a;
	double y = *(const double *) b;

	return x < y ? -1 : x > y;
}

/* In milliseconds: name_p50=... of one side's messages. */
static void
print_latencies(const char *name, Side side)
{
	static const double shares[] = {50, 99};
	double *values = malloc(options.count * sizeof(double));
	double *measured;
	int count = 0;

	for (int i = 0; i < options.count; i++)
	{
		if (times[i].side == side)
			values[count++] = times[i].arrived - times[i].began;
	}
	measured = values + count / WARM_UP_SHARE;
	count -= count / WARM_UP_SHARE;
	qsort(measured, count, sizeof(double), compare);
	for (size_t i = 0; i < sizeof(shares) / sizeof(shares[0]); i++)
	{
		int at = (int) (count * shares[i] / 100);

		printf("%s_p%g=%.4f ", name, shares[i], measured[at < count ? at : count - 1] * 1000);
	}
	free(values);
}

/* ---- the sides ---- */

static void
prepare(PGconn *connection)
{
	char sql[2048];

	snprintf(sql, sizeof(sql),
	         "PREPARE add (int, int) AS SELECT count(acemq.outbox_add('%s', '%s', "
	         "'\"' || lpad(n::text, %d, '0') || repeat('x', %d) || '\"')) FROM generate_series($1, $2) n",
	         options.exchange, options.routing_key, DIGITS, options.body - DIGITS - 2);
	database_run(connection, sql);
	snprintf(
	    sql, sizeof(sql),
	    "PREPARE write (int, int) AS INSERT INTO hand_written (message_id, exchange, routing_key, body, content_type) "
	    "SELECT gen_random_uuid()::text, '%s', '%s', "
	    "convert_to('\"' || lpad(n::text, %d, '0') || repeat('x', %d) || '\"', 'UTF8'), 'application/json' "
	    "FROM generate_series($1, $2) n",
	    options.exchange, options.routing_key, DIGITS, options.body - DIGITS - 2);
	database_run(connection, sql);
}

/* A transaction for the messages from `first` to before `end`. */
static void
commit(PGconn *connection, const char *statement, int first, int end)
{
	char sql[64];

	snprintf(sql, sizeof(sql), "EXECUTE %s (%d, %d)", statement, first, end - 1);
	database_run(connection, "BEGIN");
	database_run(connection, sql);
	database_run(connection, "COMMIT");
}

static void
publish_burst(Publisher *publisher, char *body, int first, int end)
{
	for (int n = first; n < end; n++)
	{
		put_number(body, n);
		while (in_flight(publisher) >= (uint64_t) options.window)
			take_confirms(publisher, true);
		publish(publisher, body, options.body);
	}
	take_confirms(publisher, false);
}

static void
send_burst(Side side, PGconn *connection, Publisher *publisher, char *body, int first, int end)
{
	double began = now();

	commit(connection, side == OUTBOX ? "add" : "write", first, end);
	if (!options.from_call)
		began = now();
	for (int n = first; n < end; n++)
	{
		times[n].side = side;
		times[n].began = began;
	}
	if (side != OUTBOX)
		publish_burst(publisher, body, first, end);
}

/* Half as long to half as long again, so that what the relay does at fixed times meets the next message now and then. */
static double
gap(void)
{
	return options.gap_us / 1e6 * (0.5 + drand48());
}

/*
 * Messages that go one at a time wait for the one before to arrive.  A moment at
 * which the disk stands still then costs each side one slow message, whether it
 * is a COMMIT that waits or a publisher that does not.
 */
static void
take_turn(Side side, PGconn *connection, Publisher *publisher, char *body, int first, int last)
{
	double due = now() + PAUSE_SECONDS;

	for (int n = first; n < last; n += options.burst, due += gap())
	{
		int end = n + options.burst < last ? n + options.burst : last;

		sleep_until(due);
		if (options.burst == 1)
			await_deliveries(n, 0.0002);
		send_burst(side, connection, publisher, body, n, end);
	}
	await_deliveries(last, 0.001);
}

/* The first one last in every other row of turns, so that none always follows the same one. */
static Side
side_of(int turn)
{
	int place = turn % SIDES;

	return turn / SIDES % 2 == 0 ? place : SIDES - 1 - place;
}

void
run_latency(void)
{
	int turn = options.burst * BURSTS_PER_TURN;
	PGconn *connection = database_connect();
	Publisher publisher;
	char *body = malloc(options.body + 1);

	if (turn > options.count / SIDES)
		turn = options.count / SIDES;
	memset(body, 'x', options.body);
	body[0] = body[options.body - 1] = '"';
	prepare(connection);
	publisher_open(&publisher);
	begin();
	for (int first = 0; first < options.count; first += turn)
	{
		Side side = side_of(first / turn);
		int last = first + turn < options.count ? first + turn : options.count;

		take_turn(side, connection, &publisher, body, first, last);
	}
	print_latencies("commit", OUTBOX);
	print_latencies("plain", PLAIN);
	printf("\n");
	PQfinish(connection);
}
