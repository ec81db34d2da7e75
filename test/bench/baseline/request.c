/*
 * request.c
 *		Request, reply and replay as a user of rabbitmq-c and libpq would write
 *		them, and the client that times acemq.request().
 */
#include "bench.h"

#include <stdio.h>
#include <string.h>

#define CHANNEL 1

static void
consume(amqp_connection_state_t broker, amqp_bytes_t queue, bool no_ack)
{
	if (!amqp_basic_consume(broker, CHANNEL, queue, amqp_empty_bytes, 0, no_ack, 0, amqp_empty_table))
		die("could not consume");
}

static void
receive(amqp_connection_state_t broker, amqp_envelope_t *envelope)
{
	struct timeval timeout = {options.timeout_s, 0};

	amqp_maybe_release_buffers(broker);
	if (amqp_consume_message(broker, envelope, &timeout, 0).reply_type != AMQP_RESPONSE_NORMAL)
		die("could not read a delivery");
}

/* A JSON string of options.body bytes. */
static char *
json_body(void)
{
	char *body = malloc(options.body + 1);

	snprintf(body, options.body + 1, "\"%*s\"", options.body - 2, "");
	return body;
}

static void
execute(PGconn *database, const char *statement, const char *first, const char *second)
{
	const char *values[] = {first, second};
	PGresult *result = PQexecPrepared(database, statement, 2, values, NULL, NULL, 0);

	if (PQresultStatus(result) == PGRES_FATAL_ERROR)
		die("%s", PQerrorMessage(database));
	PQclear(result);
}

/* Answer `count` requests: deduplicate and insert in one statement, reply, acknowledge. */
void
run_respond(void)
{
	amqp_connection_state_t broker = broker_connect();
	PGconn *database = database_connect();

	database_run(database, "PREPARE respond (text, jsonb) AS WITH fresh AS (INSERT INTO inbox (message_id, state, "
	                       "recorded_at, expires_at) VALUES ($1, 'CONFIRMED', now(), now() + '1 day') ON CONFLICT DO "
	                       "NOTHING RETURNING 1) INSERT INTO effects (payload) SELECT $2 FROM fresh");
	consume(broker, amqp_cstring_bytes(options.queue), false);
	for (int i = 0; i < options.count; i++)
	{
		amqp_envelope_t envelope;
		const amqp_message_t *request = &envelope.message;
		char *id;
		char *body;

		receive(broker, &envelope);
		id = strndup(request->properties.correlation_id.bytes, request->properties.correlation_id.len);
		body = strndup(request->body.bytes, request->body.len);
		execute(database, "respond", id, body);
		amqp_basic_publish(broker, CHANNEL, amqp_empty_bytes, request->properties.reply_to, 0, 0, &request->properties,
		                   request->body);
		amqp_basic_ack(broker, CHANNEL, envelope.delivery_tag, 0);
		free(id);
		free(body);
		amqp_destroy_envelope(&envelope);
	}
	amqp_connection_close(broker, AMQP_REPLY_SUCCESS);
}

/* Send `count` persistent requests, `gap_us` apart; print the milliseconds to each reply. */
void
run_request(void)
{
	amqp_connection_state_t broker = broker_connect();
	amqp_basic_properties_t properties = {._flags = AMQP_BASIC_DELIVERY_MODE_FLAG | AMQP_BASIC_REPLY_TO_FLAG |
	                                                AMQP_BASIC_CORRELATION_ID_FLAG,
	                                      .delivery_mode = 2,
	                                      .reply_to = amqp_cstring_bytes("bench.replies")};
	char *body = json_body();
	char id[16];

	amqp_queue_declare(broker, CHANNEL, properties.reply_to, 0, 0, 1, 1, amqp_empty_table);
	consume(broker, properties.reply_to, true);
	for (int i = 0; i < options.count; i++)
	{
		amqp_envelope_t reply;
		double began;

		properties.correlation_id = (amqp_bytes_t){snprintf(id, sizeof(id), "%d", i), id};
		sleep_until(now() + options.gap_us / 1e6);
		began = now();
		amqp_basic_publish(broker, CHANNEL, amqp_empty_bytes, amqp_cstring_bytes(options.queue), 1, 0, &properties,
		                   amqp_cstring_bytes(body));
		receive(broker, &reply);
		printf("%d=%.4f ", i, (now() - began) * 1000);
		amqp_destroy_envelope(&reply);
	}
	amqp_connection_close(broker, AMQP_REPLY_SUCCESS);
	free(body);
}

/* The same by acemq.request(), as a client of the database sees it. */
void
run_ask(void)
{
	PGconn *database = database_connect();
	char *body = json_body();

	database_run(database, "PREPARE ask AS SELECT acemq.request('', $1, $2)");
	for (int i = 0; i < options.count; i++)
	{
		double began;

		sleep_until(now() + options.gap_us / 1e6);
		began = now();
		execute(database, "ask", options.queue, body);
		printf("%d=%.4f ", i, (now() - began) * 1000);
	}
	free(body);
}

/* Move `count` messages from the queue to the exchange, one at a time. */
void
run_replay(void)
{
	Publisher publisher;
	double began = now();

	publisher_open(&publisher);
	for (int i = 0; i < options.count; i++)
	{
		amqp_rpc_reply_t got = amqp_basic_get(publisher.connection, CHANNEL, amqp_cstring_bytes(options.queue), 0);
		amqp_message_t message;
		uint64_t tag;

		if (got.reply.id != AMQP_BASIC_GET_OK_METHOD ||
		    amqp_read_message(publisher.connection, CHANNEL, &message, 0).reply_type != AMQP_RESPONSE_NORMAL)
			die("could not get a message");
		tag = ((amqp_basic_get_ok_t *) got.reply.decoded)->delivery_tag;
		publish(&publisher, message.body.bytes, message.body.len);
		take_confirms(&publisher, true);
		amqp_basic_ack(publisher.connection, CHANNEL, tag, 0);
		amqp_destroy_message(&message);
	}
	printf("rate=%.1f\n", options.count / (now() - began));
}
