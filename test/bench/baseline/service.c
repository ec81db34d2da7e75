/*
 * service.c
 *		The consuming service that a user would write with rabbitmq-c and libpq:
 *		record the message id, insert a row, commit, acknowledge.  And the
 *		publisher that times it, or a SQL consumer, on an idle queue.
 */
#include "bench.h"

#include <arpa/inet.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#define CHANNEL  1
#define TEXT_OID 25

/* One statement, so that a message costs one round trip; `inbox` has the shape of acemq.idempotency. */
static const char *const HANDLE =
    "PREPARE handle (text, jsonb) AS WITH first AS ("
    "INSERT INTO inbox (message_id, state, recorded_at, expires_at)"
    " VALUES ('bench:' || $1, 'CONFIRMED', now(), now() + interval '1 day')"
    " ON CONFLICT DO NOTHING RETURNING 1) INSERT INTO effects (payload) SELECT $2 FROM first";

/* The same for many messages.  A nested loop would compare every id with every other. */
static const char *const HANDLE_ARRAYS =
    "SET enable_nestloop = off; PREPARE handle (text[], text[]) AS WITH first AS ("
    "INSERT INTO inbox (message_id, state, recorded_at, expires_at)"
    " SELECT 'bench:' || id, 'CONFIRMED', now(), now() + interval '1 day' FROM unnest($1) id"
    " ON CONFLICT DO NOTHING RETURNING message_id)"
    " INSERT INTO effects (payload)"
    " SELECT body::jsonb FROM unnest($1, $2) m (id, body) JOIN first ON message_id = 'bench:' || id";

/* A text[] in binary format. */
typedef struct TextArray
{
	FILE *stream;
	char *data;
	size_t size;
} TextArray;

/* Connect and subscribe, with a prefetch of `window`. */
static amqp_connection_state_t
subscribe(void)
{
	amqp_connection_state_t broker = broker_connect();

	amqp_basic_qos(broker, CHANNEL, 0, (uint16_t) options.window, 0);
	if (!amqp_basic_consume(broker, CHANNEL, amqp_cstring_bytes(options.queue), amqp_empty_bytes, 0, 0, 0,
	                        amqp_empty_table))
		die("could not consume queue %s", options.queue);
	return broker;
}

static void
receive(amqp_connection_state_t broker, amqp_envelope_t *envelope)
{
	amqp_maybe_release_buffers(broker);
	if (amqp_consume_message(broker, envelope, NULL, 0).reply_type != AMQP_RESPONSE_NORMAL)
		die("could not read a delivery");
}

/* Wait for a delivery and send its statement; returns the delivery tag. */
static uint64_t
send_next(amqp_connection_state_t broker, PGconn *database)
{
	amqp_envelope_t envelope;
	const amqp_message_t *message = &envelope.message;
	char *values[2];
	uint64_t tag;

	receive(broker, &envelope);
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
	PGconn *database = database_connect();
	amqp_connection_state_t broker = subscribe();

	database_run(database, HANDLE);
	PQenterPipelineMode(database);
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

/* The header is the number of dimensions, a flag for nulls, the element type, the length and the lower bound. */
static void
array_begin(TextArray *array, int length)
{
	const uint32_t header[] = {htonl(1), 0, htonl(TEXT_OID), htonl(length), htonl(1)};

	array->stream = open_memstream(&array->data, &array->size);
	if (array->stream == NULL)
		die("out of memory");
	fwrite(header, sizeof(header), 1, array->stream);
}

static void
array_add(TextArray *array, amqp_bytes_t text)
{
	uint32_t length = htonl((uint32_t) text.len);

	fwrite(&length, sizeof(length), 1, array->stream);
	fwrite(text.bytes, text.len, 1, array->stream);
}

/* Run the statement on both arrays, and free them. */
static void
send_arrays(PGconn *database, TextArray *ids, TextArray *bodies)
{
	static const int binary[] = {1, 1};
	PGresult *result;

	fclose(ids->stream);
	fclose(bodies->stream);
	result = PQexecPrepared(database, "handle", 2, (const char *[]){ids->data, bodies->data},
	                        (int[]){(int) ids->size, (int) bodies->size}, binary, 0);
	if (PQresultStatus(result) != PGRES_COMMAND_OK)
		die("%s", PQerrorMessage(database));
	PQclear(result);
	free(ids->data);
	free(bodies->data);
}

/* Handle `count` messages, `burst` in a statement, with a prefetch of `window`. */
void
run_array_service(void)
{
	PGconn *database = database_connect();
	amqp_connection_state_t broker = subscribe();

	database_run(database, HANDLE_ARRAYS);
	for (int left = options.count; left > 0; left -= options.burst)
	{
		int length = left < options.burst ? left : options.burst;
		TextArray ids;
		TextArray bodies;
		uint64_t tag = 0;

		array_begin(&ids, length);
		array_begin(&bodies, length);
		for (int i = 0; i < length; i++)
		{
			amqp_envelope_t envelope;

			receive(broker, &envelope);
			array_add(&ids, envelope.message.properties.message_id);
			array_add(&bodies, envelope.message.body);
			tag = envelope.delivery_tag;
			amqp_destroy_envelope(&envelope);
		}
		send_arrays(database, &ids, &bodies);
		amqp_basic_ack(broker, CHANNEL, tag, 1);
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
