/*
 * outbox_args.c
 *		The arguments of the publishing functions: checks and defaults.
 *
 * Lengths are those of the UTF-8 form, in bytes, because that is what the
 * broker counts.  An explicit NULL for an optional argument means its default.
 */
#include "outbox_args.h"

#include "base/compat.h"
#include "base/utf8.h"
#include "base/uuid.h"
#include "config/guc.h"
#include "db/sql_args.h"
#include "trace/trace_context.h"
#include "wire/envelope.h"
#include "wire/header_json.h"
#include "wire/ladder.h"
#include "wire/wire_fields.h"

#include "access/xact.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/datum.h"
#include "utils/timestamp.h"

/* ---- what a message inherits from the one being handled ---- */

static const OutboxContext *current = NULL;

void
outbox_context_set(const OutboxContext *context)
{
	current = context;
}

const OutboxContext *
outbox_context(void)
{
	return current;
}

static bool
is_given(const char *value)
{
	return value != NULL && value[0] != '\0';
}

/* Append a member to an object under construction, unless its value is absent or empty. */
static void
push_member(CompatJsonbState *state, char *key, WireBytes string)
{
	if (string.len == 0)
		return;
	(void) compat_jsonb_push(state, WJB_KEY, &(JsonbValue){.type = jbvString, .val.string = {(int) strlen(key), key}});
	(void) compat_jsonb_push(
	    state, WJB_VALUE,
	    &(JsonbValue){.type = jbvString, .val.string = {string.len, unconstify(char *, string.data)}});
}

/* A tracestate belongs to its traceparent, so a caller who gives a traceparent inherits neither. */
static Jsonb *
with_trace_headers(Jsonb *headers, WireBytes traceparent, WireBytes tracestate)
{
	CompatJsonbState state = {0};
	Jsonb *trace;

	if (headers != NULL &&
	    getKeyJsonValueFromContainer(&headers->root, HEADER_TRACEPARENT, strlen(HEADER_TRACEPARENT), NULL) != NULL)
		return headers;
	(void) compat_jsonb_push(&state, WJB_BEGIN_OBJECT, NULL);
	push_member(&state, HEADER_TRACEPARENT, traceparent);
	push_member(&state, HEADER_TRACESTATE, tracestate);
	trace = JsonbValueToJsonb(compat_jsonb_push(&state, WJB_END_OBJECT, NULL));
	if (headers == NULL)
		return trace;
	return DatumGetJsonbP(DirectFunctionCall2(jsonb_concat, JsonbPGetDatum(trace), JsonbPGetDatum(headers)));
}

void
outbox_headers_add_trace(OutboxMessage *message, bool inherit)
{
	TraceContext trace;

	if (trace_context_current(&trace))
		message->headers = with_trace_headers(message->headers, wire_bytes(trace.traceparent), trace.tracestate);
	else if (inherit && current != NULL && is_given(current->traceparent))
		message->headers =
		    with_trace_headers(message->headers, wire_bytes(current->traceparent), wire_bytes(current->tracestate));
}

/* Fill in what the caller has not given. */
static void
outbox_context_inherit(OutboxMessage *message)
{
	if (current == NULL)
		return;
	if (message->correlation_id == NULL && is_given(current->correlation_id))
		message->correlation_id = cstring_to_text(current->correlation_id);
	if (message->causation_id == NULL && is_given(current->causation_id))
		message->causation_id = cstring_to_text(current->causation_id);
}

/* ---- headers ---- */

/* More than the names, kinds and numbers of all reserved headers (and the ladder's) take, without their texts. */
#define ENVELOPE_FIXED_SIZE 512

/* No character grows more than this on its way from a server encoding to UTF-8. */
#define MAX_UTF8_GROWTH 3

static Size
text_size(const text *value)
{
	return value == NULL ? 0 : VARSIZE_ANY_EXHDR(value);
}

/* At least what the reserved headers take: id and type may be written twice. */
static Size
envelope_at_most(const OutboxMessage *message)
{
	Size texts = 2 * text_size(message->message_id) + text_size(message->correlation_id) +
	             text_size(message->routing_key) + text_size(message->type) + text_size(message->causation_id) +
	             text_size(message->origin) + text_size(message->reply_to);

	if (message->on_ladder)
		texts += text_size(message->exchange) + text_size(message->routing_key) + text_size(message->content_type);
	return ENVELOPE_FIXED_SIZE + MAX_UTF8_GROWTH * texts;
}

const char *
utf8_or_null(const text *value, const char *argument)
{
	return value == NULL ? NULL : utf8_cstring(text_to_cstring(value), argument);
}

void
outbox_headers_build(const OutboxMessage *message, WireTable *table)
{
	Envelope envelope = {
	    .message_id = utf8_or_null(message->message_id, "message_id"),
	    .routing_key = utf8_or_null(message->routing_key, "routing_key"),
	    .type = utf8_or_null(message->type, "type"),
	    .version = message->version,
	    .correlation_id = utf8_or_null(message->correlation_id, "correlation_id"),
	    .causation_id = utf8_or_null(message->causation_id, "causation_id"),
	    .origin = utf8_or_null(message->origin, "acemq.origin"),
	    .reply_to = utf8_or_null(message->reply_to, "reply_to"),
	    .first_seen = message->created_at,
	    .headers = message->headers,
	};

	envelope_headers(&envelope, table);
	if (message->on_ladder)
	{
		LadderTarget target = {
		    .exchange = utf8_or_null(message->exchange, "exchange"),
		    .routing_key = envelope.routing_key,
		    .content_type = utf8_or_null(message->content_type, "content_type"),
		    .due_at = message->ladder_due_at,
		};

		ladder_headers_add(table, &target);
	}
}

/* To the byte, as the relay will build it. */
static Size
exact_size(const OutboxMessage *message)
{
	WireTable table = {0};

	outbox_headers_build(message, &table);
	return wire_table_size(&table);
}

/* The broker routes by these, at every hop of the ladder. */
static bool
is_copy_header(const WireField *field)
{
	return (field->name_len == 2 && memcmp(field->name, "CC", 2) == 0) ||
	       (field->name_len == 3 && memcmp(field->name, "BCC", 3) == 0);
}

/* Refuse a CC or BCC header that the broker would refuse. */
static void
outbox_headers_check_routing(const WireTable *table)
{
	for (int i = 0; i < table->count; i++)
	{
		const WireField *field = &table->fields[i];

		if (is_copy_header(field) && field->kind != WIRE_ARRAY)
			ereport(ERROR,
			        (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			         errmsg("header \"%.*s\" of argument \"headers\" must be an array", field->name_len, field->name),
			         errdetail("RabbitMQ reads it as further routing keys and refuses any other value."),
			         errhint("Pass an array of routing keys, or use another name for data of your own.")));
	}
}

/* Who moves the message on takes the first header of a name that it finds. */
static void
refuse_ladder_headers(const WireTable *table)
{
	int prefix_len = strlen(LADDER_HEADER_PREFIX);

	for (int i = 0; i < table->count; i++)
	{
		const WireField *field = &table->fields[i];

		if (field->name_len >= prefix_len && memcmp(field->name, LADDER_HEADER_PREFIX, prefix_len) == 0)
			ereport(ERROR, (errcode(ERRCODE_RESERVED_NAME),
			                errmsg("argument \"headers\" has a header that starts with \"%s\"", LADDER_HEADER_PREFIX),
			                errdetail("On the ladder such headers say where a message goes, and when."),
			                errhint("Use another name, or let the message wait in the outbox (without via).")));
		if (is_copy_header(field))
			ereport(ERROR, (errcode(ERRCODE_RESERVED_NAME),
			                errmsg("argument \"headers\" has a header \"%.*s\", which the ladder cannot carry",
			                       field->name_len, field->name),
			                errdetail("The broker would make further copies at each hop."),
			                errhint("Let the message wait in the outbox (without via).")));
	}
}

void
outbox_headers_convert(const OutboxMessage *message, WireTable *table)
{
	header_json_to_table(message->headers, table);
	if (message->on_ladder)
		refuse_ladder_headers(table);
	outbox_headers_check_routing(table);
}

void
outbox_headers_check(const OutboxMessage *message)
{
	Size limit = (Size) acemq_max_headers_size * 1024;
	Size size = envelope_at_most(message);

	if (message->headers != NULL)
	{
		WireTable table = {0};

		outbox_headers_convert(message, &table);
		size += wire_table_size(&table);
	}

	/* The estimate settles nearly every call; only near the limit the envelope is built. */
	if (size <= limit)
		return;
	size = exact_size(message);
	if (size > limit)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
		                errmsg("argument \"headers\" makes headers of %zu bytes, which is over the limit", size),
		                errdetail("acemq.max_headers_size is %d kB, and the message envelope counts too.",
		                          acemq_max_headers_size),
		                errhint("Move large values into the payload, or raise acemq.max_headers_size.")));
}

/* ---- arguments ---- */

#define MAX_PRIORITY      255
#define MAX_EXPIRATION_MS PG_UINT32_MAX
#define DEFAULT_VERSION   1

/* What has to be true of a text argument. */
typedef struct TextRule
{
	const char *name;
	bool required;
	bool empty_is_absent; /* an empty optional header is no header */
	int max_bytes;        /* of the UTF-8 form; 0: no limit but that of the headers as a whole */
} TextRule;

static const TextRule text_rules[] = {
    [ARG_EXCHANGE] = {"exchange", true, false, ACEMQ_MAX_SHORTSTR},
    [ARG_ROUTING_KEY] = {"routing_key", true, false, ACEMQ_MAX_SHORTSTR},
    [ARG_TYPE] = {"type", false, true, 0},
    [ARG_MESSAGE_ID] = {"message_id", false, false, ACEMQ_MAX_SHORTSTR},
    [ARG_CORRELATION_ID] = {"correlation_id", false, true, 0},
    [ARG_CAUSATION_ID] = {"causation_id", false, true, 0},
    [ARG_CONTENT_TYPE] = {"content_type", false, true, ACEMQ_MAX_SHORTSTR},
    [ARG_REPLY_TO] = {"reply_to", false, true, ACEMQ_MAX_SHORTSTR},
    /* It must fit into an index entry, and its header into the room that acemq.max_headers_size leaves. */
    [ARG_ORDERING_KEY] = {"ordering_key", false, false, ACEMQ_MAX_SHORTSTR},
};

static void
refuse_null(const char *argument, const char *hint)
{
	ereport(ERROR, (errcode(ERRCODE_NULL_VALUE_NOT_ALLOWED), errmsg("argument \"%s\" must not be null", argument),
	                errhint("%s", hint)));
}

static void
check_length(const text *value, const TextRule *rule)
{
	int len;

	(void) utf8_from_server(VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value), &len, rule->name);
	if (rule->max_bytes > 0 && len > rule->max_bytes)
		ereport(ERROR,
		        (errcode(ERRCODE_STRING_DATA_RIGHT_TRUNCATION), errmsg("argument \"%s\" is too long", rule->name),
		         errdetail("It has %d bytes in UTF-8.", len),
		         errhint("Use at most %d bytes; characters outside ASCII have two to four each.", rule->max_bytes)));
}

static text *
read_text(FunctionCallInfo fcinfo, int first, OutboxArg arg)
{
	const TextRule *rule = &text_rules[arg];
	text *value;

	if (PG_ARGISNULL(first + arg))
	{
		if (rule->required)
			refuse_null(rule->name, "Pass an empty string for the default exchange or for no routing key.");
		return NULL;
	}
	value = PG_GETARG_TEXT_PP(first + arg);
	if (rule->empty_is_absent && VARSIZE_ANY_EXHDR(value) == 0)
		return NULL;
	check_length(value, rule);
	return value;
}

/* RabbitMQ's internal exchanges, and the name under which its tools show the default exchange. */
static void
check_exchange(const text *exchange)
{
	static const char *const refused[] = {"amq.default", "amq.rabbitmq.trace", "amq.rabbitmq.log",
	                                      "amq.rabbitmq.event"};
	Size len = VARSIZE_ANY_EXHDR(exchange);

	for (int i = 0; i < lengthof(refused); i++)
		if (len == strlen(refused[i]) && memcmp(VARDATA_ANY(exchange), refused[i], len) == 0)
			ereport(ERROR,
			        (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			         errmsg("argument \"exchange\" cannot be \"%s\"", refused[i]),
			         errdetail("RabbitMQ lets no client publish to it."),
			         errhint("Name an exchange of your own, or pass an empty string for the default exchange.")));
}

static void
read_destination(FunctionCallInfo fcinfo, int first, OutboxMessage *message)
{
	message->exchange = read_text(fcinfo, first, ARG_EXCHANGE);
	message->routing_key = read_text(fcinfo, first, ARG_ROUTING_KEY);
	check_exchange(message->exchange);
	if (VARSIZE_ANY_EXHDR(message->exchange) == 0 && VARSIZE_ANY_EXHDR(message->routing_key) == 0)
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		         errmsg("arguments \"exchange\" and \"routing_key\" must not both be empty"),
		         errhint("An empty exchange is the default exchange, where the routing key is the name of a queue.")));
}

static void
read_payload(FunctionCallInfo fcinfo, int first, PayloadKind kind, OutboxMessage *message)
{
	text *content_type = read_text(fcinfo, first, ARG_CONTENT_TYPE);

	if (PG_ARGISNULL(first + ARG_PAYLOAD))
		refuse_null("payload", "Pass 'null' for the JSON value null, or an empty bytea for no content.");
	message->body = payload_body(PG_GETARG_DATUM(first + ARG_PAYLOAD), kind, content_type);
	message->content_type = content_type != NULL ? content_type : cstring_to_text(payload_default_content_type(kind));
}

static void
read_message_id(FunctionCallInfo fcinfo, int first, OutboxMessage *message)
{
	char generated[UUID_TEXT_LEN + 1];

	message->message_id = read_text(fcinfo, first, ARG_MESSAGE_ID);
	message->caller_id = message->message_id != NULL;
	if (!message->caller_id)
	{
		uuid_v4(generated);
		message->message_id = cstring_to_text_with_len(generated, UUID_TEXT_LEN);
	}
	else if (VARSIZE_ANY_EXHDR(message->message_id) == 0)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"message_id\" must not be empty"),
		                errhint("Leave it out, and a random UUID is used.")));
}

/* The host's part may come from the configuration file, so it is ASCII or UTF-8, not the encoding of the database. */
static text *
origin_text(void)
{
	const char *origin = acemq_origin_text();

	if (origin[0] == '\0')
		return NULL;
	if (GetDatabaseEncoding() != PG_UTF8)
		origin = pg_any_to_server(origin, strlen(origin), PG_UTF8);
	return cstring_to_text(origin);
}

/* The type a message has when none is stored: see envelope.c. */
static bool
is_default_type(const text *type, const text *routing_key)
{
	if (VARSIZE_ANY_EXHDR(routing_key) > 0)
		return datum_image_eq(PointerGetDatum(type), PointerGetDatum(routing_key), false, -1);
	return VARSIZE_ANY_EXHDR(type) == strlen(ACEMQ_DEFAULT_TYPE) &&
	       memcmp(VARDATA_ANY(type), ACEMQ_DEFAULT_TYPE, strlen(ACEMQ_DEFAULT_TYPE)) == 0;
}

/*
 * RabbitMQ's direct reply-to is a name that stands for a consumer on the
 * channel of the publish.  The relay has none: the broker would close its
 * channel (PRECONDITION_FAILED - fast reply consumer does not exist).
 */
static void
check_reply_to(const text *reply_to)
{
	static const char direct[] = "amq.rabbitmq.reply-to";

	if (reply_to == NULL || VARSIZE_ANY_EXHDR(reply_to) < strlen(direct) ||
	    memcmp(VARDATA_ANY(reply_to), direct, strlen(direct)) != 0)
		return;
	ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
	                errmsg("argument \"reply_to\" cannot be RabbitMQ's direct reply-to"),
	                errdetail("The reply would go to a consumer of the relay, which has none."),
	                errhint("Name a queue that you consume.")));
}

/* PHP encodes an empty map as [], and many drivers a missing one as JSON null. */
Jsonb *
outbox_args_headers(FunctionCallInfo fcinfo, int position)
{
	Jsonb *headers = PG_ARGISNULL(position) ? NULL : PG_GETARG_JSONB_P(position);
	JsonbValue scalar;

	if (headers == NULL || JB_ROOT_IS_OBJECT(headers))
		return headers;
	if (JB_ROOT_COUNT(headers) == 0 || (JsonbExtractScalar(&headers->root, &scalar) && scalar.type == jbvNull))
		return NULL;
	return headers;
}

/* A type that is the same as its default is not stored. */
static void
read_envelope(FunctionCallInfo fcinfo, int first, OutboxMessage *message)
{
	message->type = read_text(fcinfo, first, ARG_TYPE);
	if (message->type != NULL && is_default_type(message->type, message->routing_key))
		message->type = NULL;
	message->correlation_id = read_text(fcinfo, first, ARG_CORRELATION_ID);
	message->causation_id = read_text(fcinfo, first, ARG_CAUSATION_ID);
	message->reply_to = read_text(fcinfo, first, ARG_REPLY_TO);
	check_reply_to(message->reply_to);
	message->origin = origin_text();
	message->headers = outbox_args_headers(fcinfo, first + ARG_HEADERS);
}

/* Months count 30 days and days 24 hours.  Rounded up: a message lives at least as long as asked. */
static int64
expiration_ms(const Interval *span)
{
	double days = span->month * (double) DAYS_PER_MONTH + span->day;
	double us = days * USECS_PER_DAY + span->time;

	if (INTERVAL_NOT_FINITE(span) || us < 0 || us > MAX_EXPIRATION_MS * 1000.0)
		ereport(ERROR, (errcode(ERRCODE_DATETIME_VALUE_OUT_OF_RANGE), errmsg("argument \"expiration\" is out of range"),
		                errhint("Use an interval from 0 to %lld milliseconds, which is 49 days and 17 hours.",
		                        (long long) MAX_EXPIRATION_MS)));
	return ((int64) us + 999) / 1000;
}

static void
read_properties(FunctionCallInfo fcinfo, int first, OutboxMessage *message)
{
	message->version = PG_ARGISNULL(first + ARG_VERSION) ? DEFAULT_VERSION : PG_GETARG_INT32(first + ARG_VERSION);
	if (message->version < 1)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("argument \"version\" must be at least 1, not %d", message->version),
		                errhint("Versions of a payload's schema are counted from 1.")));

	message->persistent = PG_ARGISNULL(first + ARG_PERSISTENT) || PG_GETARG_BOOL(first + ARG_PERSISTENT);

	message->priority = PG_ARGISNULL(first + ARG_PRIORITY) ? -1 : PG_GETARG_INT32(first + ARG_PRIORITY);
	if (!PG_ARGISNULL(first + ARG_PRIORITY) && (message->priority < 0 || message->priority > MAX_PRIORITY))
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		         errmsg("argument \"priority\" must be between 0 and %d, not %d", MAX_PRIORITY, message->priority),
		         errhint("Leave it out for a message without a priority.")));

	message->expiration =
	    PG_ARGISNULL(first + ARG_EXPIRATION) ? -1 : expiration_ms(PG_GETARG_INTERVAL_P(first + ARG_EXPIRATION));
}

/* With now() it keeps its place behind those that the transaction has added before it. */
void
outbox_args_delay(OutboxMessage *message, TimestampTz due)
{
	message->delayed = true;
	message->not_before = due >= GetCurrentTransactionStartTimestamp() ? Max(due, message->created_at) : due;
}

static void
read_not_before(FunctionCallInfo fcinfo, int position, OutboxMessage *message)
{
	if (PG_ARGISNULL(position))
		return;
	arg_check_time(PG_GETARG_TIMESTAMPTZ(position), message->created_at, "not_before");
	outbox_args_delay(message, PG_GETARG_TIMESTAMPTZ(position));
}

void
outbox_args_read_bare(FunctionCallInfo fcinfo, int first, int nargs, PayloadKind kind, OutboxMessage *message)
{
	memset(message, 0, sizeof(*message));
	message->created_at = GetCurrentTimestamp();

	read_destination(fcinfo, first, message);
	read_payload(fcinfo, first, kind, message);
	read_message_id(fcinfo, first, message);
	read_envelope(fcinfo, first, message);
	read_properties(fcinfo, first, message);
	message->ordering_key = read_text(fcinfo, first, ARG_ORDERING_KEY);
	if (nargs > ARG_NOT_BEFORE)
		read_not_before(fcinfo, first + ARG_NOT_BEFORE, message);
}

void
outbox_args_read(FunctionCallInfo fcinfo, int first, int nargs, PayloadKind kind, OutboxMessage *message)
{
	outbox_args_read_bare(fcinfo, first, nargs, kind, message);
	outbox_context_inherit(message);
	outbox_headers_check(message);
	outbox_headers_add_trace(message, true);
}
