/*
 * slip_step.c
 *		Sending a message to the next stop of its routing slip.
 */
#include "slip_step.h"
#include "slip.h"

#include "base/utf8.h"
#include "base/uuid.h"
#include "claim_check/claim_check_store.h"
#include "db/saved_plan.h"
#include "message/copy.h"
#include "message/failure.h"
#include "outbox/outbox_args.h"
#include "outbox/outbox_insert.h"
#include "shmem/shmem.h"
#include "topology/declaration.h"
#include "trace/trace_context.h"
#include "wire/label.h"

#include "catalog/pg_type.h"
#include "utils/builtins.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(acemq_pipeline_add);

/* For the headers that the relay adds to an undeliverable hop. */
#define DEAD_LETTER_ROOM (ACEMQ_ERROR_TEXT + 2 * ACEMQ_MAX_SHORTSTR)

struct SlipStep
{
	const Received *message;
	const char *queue;
	const char *pipeline;
	Slip slip;
};

static SavedPlan select_route = {
    "SELECT concat(definition ->> 'route') FROM acemq.declaration WHERE kind = 'exchange' AND name = $1", 1, {TEXTOID}};

/* The route that declare_pipeline() has stored; empty if there is none. */
static const char *
declared_route(const char *pipeline)
{
	MemoryContext caller = CurrentMemoryContext;
	Datum name = CStringGetTextDatum(pipeline);
	const char *route = "";
	AsOwner save;

	declaration_as_owner(&save);
	SPI_connect();
	if (saved_plan_run(&select_route, &name, NULL) > 0)
		route = MemoryContextStrdup(caller, spi_text(0, 1));
	SPI_finish();
	as_owner_end(&save);
	return route;
}

/* A message without a slip enters a declared pipeline at the step that it was sent to. */
static bool
enter_pipeline(SlipStep *step)
{
	Slip *slip = &step->slip;

	if (step->pipeline == NULL || slip_from_route(declared_route(step->pipeline), step->pipeline, slip) != NULL)
		return false;
	for (; slip->position < list_length(slip->stops); slip->position++)
	{
		const SlipStop *stop = list_nth(slip->stops, slip->position);
		const char *queue = utf8_cstring(psprintf("%s.%s", step->pipeline, stop->name), "pipeline");

		if (wire_bytes_equal(step->message->routing_key, step->message->exchange.len == 0 ? queue : stop->name))
			return true;
	}
	return false;
}

SlipStep *
slip_step_read(const Received *message, const char *queue, const char *pipeline, const char *slip_form,
               const char **problem)
{
	SlipStep *step = palloc(sizeof(SlipStep));

	*step = (SlipStep){message, queue, pipeline};
	*problem = slip_read(message, pipeline, &step->slip);
	if (*problem == NULL && step->slip.stops == NIL && !enter_pipeline(step))
		*problem = "the message has none";
	if (*problem == NULL && slip_form != NULL)
	{
		if (pipeline != NULL && strcmp(slip_form, "route") == 0)
			*problem = slip_convert_to_route(&step->slip, pipeline);
		else
			step->slip.is_route = false;
	}
	if (*problem == NULL)
		return step;
	*problem = psprintf("could not follow the routing slip: %s", *problem);
	return NULL;
}

/* Add the message for the slip's current stop to the outbox.  A large body is checked in, as by outbox_add(). */
static void
add_to_outbox(const Slip *slip, const char *step_queue, WireProperties *properties, const char *id, bytea *body)
{
	const SlipStop *stop = list_nth(slip->stops, slip->position);
	WireBytes encoded;

	properties->message_id = wire_bytes(utf8_cstring(id, "message_id"));
	slip_write(slip, properties);
	encoded = properties_write(properties);
	if (encoded.data == NULL || encoded.len > PROPERTIES_MAX_SIZE - DEAD_LETTER_ROOM)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED), errmsg("routing slip and headers exceed one frame"),
		                errhint("Use fewer steps, or move large headers into the payload.")));
	if (claim_check_offloads(body))
	{
		char key[UUID_TEXT_LEN + 1];
		bytea *frame = claim_check_offload_frame(key);

		claim_check_store_put(key, PointerGetDatum(body));
		body = frame;
	}
	outbox_record_encoded(&(EncodedMessage){.exchange = stop->exchange,
	                                        .routing_key = stop->routing_key,
	                                        .message_id = id,
	                                        .step_queue = step_queue,
	                                        .properties = encoded.data,
	                                        .properties_len = encoded.len,
	                                        .body = VARDATA_ANY(body),
	                                        .body_len = VARSIZE_ANY_EXHDR(body)});
}

/* A hop is a new message that keeps everything but the history of the last delivery. */
static WireProperties
hop_properties(const Received *message, const char *id, const char *content_type)
{
	static const char *const dropped[] = {HEADER_ERROR, HEADER_UNDELIVERED_BY, "x-acemq-causation", HEADER_COMPRESSION,
	                                      "springAutoDecompress"};
	WireProperties properties = message->properties;
	WireTable headers = {0};

	copy_strip(&properties);
	copy_remove_routes(&properties);
	failure_remove_headers(&properties);
	properties.content_type = wire_bytes(content_type);
	properties.content_encoding = WIRE_ABSENT;
	for (int i = 0; i < (int) lengthof(dropped); i++)
		properties_remove_header(&properties, dropped[i]);
	wire_table_add_string(&headers, "x-acemq-id", id);
	copy_add_header(&headers, "x-acemq-correlation", message->correlation_id);
	copy_add_header(&headers, "x-acemq-causation", message->id);
	wire_table_add_int(&headers, HEADER_ATTEMPT, WIRE_INT32, 1);
	wire_table_add_int(&headers, HEADER_FIRST_SEEN, WIRE_INT64, received_first_seen_ms(message));
	properties_set_headers(&properties, &headers);
	trace_context_apply(&properties);
	return properties;
}

bool
slip_step_resend(SlipStep *step)
{
	const Received *message = step->message;
	char id[UUID_TEXT_LEN + 1];
	WireProperties properties;

	if (step->slip.position >= list_length(step->slip.stops) ||
	    !wire_bytes_equal(received_text(message, HEADER_UNDELIVERED_BY), utf8_cstring(step->queue, "queue")))
		return false;
	/* With the old id, a second replay would count as a duplicate. */
	uuid_v4(id);
	properties = hop_properties(message, id, NULL);
	properties.content_type = message->properties.content_type;
	add_to_outbox(&step->slip, step->queue, &properties, id,
	              cstring_to_text_with_len(message->body.data, message->body.len));
	return true;
}

/* Now, in RFC 3339 and UTC. */
static char *
time_of_completion(void)
{
	pg_time_t now = timestamptz_to_time_t(GetCurrentTimestamp());
	char formatted[32];

	pg_strftime(formatted, sizeof(formatted), "%Y-%m-%dT%H:%M:%SZ", pg_gmtime(&now));
	return pstrdup(formatted);
}

RunEnd
slip_step_forward(SlipStep *step, WireBytes body, const char *content_type)
{
	Slip *slip = &step->slip;
	int last = list_length(slip->stops) - 1;
	SlipStop *current = list_nth(slip->stops, Min(slip->position, last));
	char id[UUID_TEXT_LEN + 1];
	WireProperties properties;

	if (slip->position >= last || body.data == NULL)
	{
		int64 age_us = GetCurrentTimestamp() - step->message->first_seen;
		RunEnd end = {slip->position >= last ? "completed" : "ended_early", step->pipeline,
		              current->name != NULL ? current->name : current->routing_key, Max(age_us, 0)};

		if (step->pipeline == NULL)
			return (RunEnd){0};
		series_add(SERIES_PIPELINE, end.pipeline, end.step, end.outcome, 1, end.age_us);
		return end;
	}
	current->completed_at = time_of_completion();
	slip->position++;
	uuid_v4(id);
	properties = hop_properties(step->message, id, content_type);
	add_to_outbox(slip, step->queue, &properties, id,
	              payload_body(PointerGetDatum(cstring_to_text_with_len(body.data, body.len)), PAYLOAD_BYTEA, NULL));
	return (RunEnd){0};
}

/*
 * Like outbox_add(), with a route before its arguments; returns the run id.
 * outbox_add() itself refuses the reserved headers that a route consists of.
 */
Datum
acemq_pipeline_add(PG_FUNCTION_ARGS)
{
	char run_id[UUID_TEXT_LEN + 1];
	OutboxMessage message;
	WireProperties properties;
	WireTable headers = {0};
	Slip slip;

	outbox_refuse_read_only("acemq.pipeline_start()");
	outbox_args_read(fcinfo, 1, PG_NARGS() - 1, PAYLOAD_JSONB, &message);
	if (PG_ARGISNULL(0) ||
	    slip_from_route(TextDatumGetCString(PG_GETARG_DATUM(0)), text_to_cstring(message.exchange), &slip) != NULL ||
	    slip.stops == NIL)
		elog(ERROR, "invalid route");
	uuid_v4(run_id);
	slip.run_id = wire_bytes(run_id);

	properties_init(&properties);
	properties.content_type = wire_bytes(text_to_cstring(message.content_type));
	properties.delivery_mode = PROPERTIES_PERSISTENT;
	outbox_headers_build(&message, &headers);
	properties_set_headers(&properties, &headers);
	add_to_outbox(&slip, NULL, &properties, text_to_cstring(message.message_id), message.body);
	PG_RETURN_TEXT_P(cstring_to_text(run_id));
}
