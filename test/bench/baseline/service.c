/*
 * service.c
 *		The consuming service that a user would write with rabbitmq-c and libpq:
 *		record the message id, insert a row, commit, acknowledge.  And the
 *		publisher that times it, or a SQL consumer, on an idle queue.
 */
#include "bench.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#define CHANNEL 1

/* One statement, so that a message costs one round trip; `inbox` has the shape of acemq.idempotency. */
static const char *const HANDLE =
    "PREPARE handle (text, jsonb) AS WITH first AS ("
    "INSERT INTO inbox (message_id, state, recorded_at, expires_at)"
    " VALUES ('bench:' || $1, 'CONFIRMED', now(), now() + interval '1 day')"
    " ON CONFLICT DO NOTHING RETURNING 1) INSERT INTO effects (payload) SELECT $2 FROM first";

/* Wait for a delivery and send its statement; returns the delivery tag. */
static uint64_t
send_next(amqp_connection_state_t broker, PGconn *database)
{
	amqp_envelope_t envelope;
	const amqp_message_t *message = &envelope.message;
	char *values[2];
	uint64_t tag;

	amqp_maybe_release_buffers(broker);
	if (amqp_consume_message(broker, &envelope, NULL, 0).reply_type != AMQP_RESPONSE_NORMAL)
		die("could not read a delivery");
	values[0] = strndup(message->properties.message_id.bytes, message->properties.message_id.len);
	values[1] = strndup(message->body.bytes, message->body.len);
	if (!PQsendQueryPrepared(database, "handle", 2, (const char *const *) values, NULL, NULL, 0))
		die("%s", PQerrorMessage(database));
	free(values[0]);
	free(values[1]);
	tag = envelope.delivery_tag;
	amqp_destroy_envelope(&envelope);
	return tag;
}

/* The statements up to a sync are one transaction. */
static void
commit(PGconn *database)
{
	ExecStatusType status = PGRES_COMMAND_OK;

	PQpipelineSync(database);
	while (status == PGRES_COMMAND_OK && PQstatus(database) == CONNECTION_OK)
	{
		PGresult *result = PQgetResult(database);

		if (result != NULL)
			status = PQresultStatus(result);
		PQclear(result);
	}
	if (status != PGRES_PIPELINE_SYNC)
		die("%s", PQerrorMessage(database));
}

/* Handle `count` messages, `burst` in a transaction, with a prefetch of `window`. */
void
run_service(void)
{
	amqp_connection_state_t broker = broker_connect();
	PGconn *database = database_connect();

	database_run(database, HANDLE);
	PQenterPipelineMode(database);
	amqp_basic_qos(broker, CHANNEL, 0, (uint16_t) options.window, 0);
	if (!amqp_basic_consume(broker, CHANNEL, amqp_cstring_bytes(options.queue), amqp_empty_bytes, 0, 0, 0,
	                        amqp_empty_table))
		die("could not consume queue %s", options.queue);
	for (int done = 1; done <= options.count; done++)
	{
		uint64_t tag = send_next(broker, database);

		if (done % options.burst != 0 && done < options.count)
			continue;
		commit(database);
		amqp_basic_ack(broker, CHANNEL, tag, options.burst > 1);
	}
	amqp_connection_close(broker, AMQP_REPLY_SUCCESS);
}

/* A notification is delivered once its transaction is visible. */
static void
await_commit(PGconn *listener)
{
	struct pollfd readable = {.fd = PQsocket(listener), .events = POLLIN};
	PGnotify *notification;

	while ((notification = PQnotifies(listener)) == NULL)
		if (poll(&readable, 1, options.timeout_s * 1000) != 1 || !PQconsumeInput(listener))
			die("no effect was committed");
	PQfreemem(notification);
}

/* Publish `count` messages, `gap_us` apart; print the milliseconds from each to its committed effect. */
void
run_trickle(void)
{
	Publisher publisher;
	PGconn *listener = database_connect();
	char *body = malloc(options.body + 1);

	snprintf(body, options.body + 1, "\"%*s\"", options.body - 2, "");
	database_run(listener, "LISTEN effects");
	publisher_open(&publisher);
	for (int i = 0; i < options.count; i++)
	{
		double began;

		sleep_until(now() + options.gap_us / 1e6);
		began = now();
		publish(&publisher, body, options.body);
		await_commit(listener);
		printf("%d=%.4f ", i, (now() - began) * 1000);
		take_confirms(&publisher, true);
	}
	free(body);
}
