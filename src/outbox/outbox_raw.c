/*
 * outbox_raw.c
 *		acemq.outbox_add_raw(): a message with the caller's AMQP properties and no envelope.
 *
 * Its receiver does not know AceMQ, so the body is never replaced by a claim check.
 */
#include "outbox_insert.h"

#include "base/utf8.h"
#include "config/guc.h"
#include "db/sql_args.h"
#include "wire/properties.h"

#include "access/detoast.h"
#include "utils/builtins.h"

PG_FUNCTION_INFO_V1(acemq_outbox_add_raw);

/* The arguments after exchange, routing_key and body. */
enum
{
	RAW_PROPERTIES = ARG_PAYLOAD + 1,
	RAW_HEADERS,
	RAW_ORDERING_KEY,
	RAW_NOT_BEFORE
};

/* A string or a number as text; NULL for JSON null. */
static const char *
property_text(const char *name, const JsonbValue *value)
{
	if (value->type == jbvString)
		return pnstrdup(value->val.string.val, value->val.string.len);
	if (value->type == jbvNumeric)
		return numeric_normalize(value->val.numeric);
	if (value->type != jbvNull)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("\"%s\" in argument \"properties\" must be a string or a number", name),
		                errhint("Pass structured values in argument \"headers\".")));
	return NULL;
}

/* A short string in UTF-8; absent for NULL. */
static WireBytes
short_string(const char *name, const char *value)
{
	WireBytes bytes = wire_bytes(value != NULL ? utf8_cstring(value, "properties") : NULL);

	if (bytes.len > ACEMQ_MAX_SHORTSTR)
		ereport(ERROR, (errcode(ERRCODE_STRING_DATA_RIGHT_TRUNCATION),
		                errmsg("\"%s\" in argument \"properties\" is too long", name),
		                errhint("Use at most %d bytes of UTF-8.", ACEMQ_MAX_SHORTSTR)));
	return bytes;
}

/* A whole number within the bounds; -1 for NULL. */
static int64
whole_number(const char *name, const char *value, int64 min, int64 max)
{
	char *end;
	int64 number;

	if (value == NULL)
		return -1;
	errno = 0;
	number = strtoi64(value, &end, 10);
	if (!isdigit((unsigned char) value[0]) || *end != '\0' || errno != 0 || number < min || number > max)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("invalid value for \"%s\" in argument \"properties\"", name),
		                errhint("Use a whole number from %lld to %lld.", (long long) min, (long long) max)));
	return number;
}

/* The field for a property that is a string; NULL if there is no such property. */
static WireBytes *
string_field(WireProperties *properties, const char *name)
{
	const struct
	{
		const char *name;
		WireBytes *field;
	} strings[] = {
	    {"content_type", &properties->content_type},
	    {"content_encoding", &properties->content_encoding},
	    {"correlation_id", &properties->correlation_id},
	    {"reply_to", &properties->reply_to},
	    {"expiration", &properties->expiration},
	    {"message_id", &properties->message_id},
	    {"type", &properties->type},
	    {"user_id", &properties->user_id},
	    {"app_id", &properties->app_id},
	    {"cluster_id", &properties->cluster_id},
	};

	for (int i = 0; i < (int) lengthof(strings); i++)
		if (strcmp(name, strings[i].name) == 0)
			return strings[i].field;
	return NULL;
}

/* A pipeline's route is ignored, so that acemq.message.properties can be passed on as it is. */
static void
set_property(WireProperties *properties, const char *name, const char *value)
{
	WireBytes *field = string_field(properties, name);

	if (field == &properties->expiration)
		(void) whole_number(name, value, 0, PG_UINT32_MAX);
	if (field != NULL)
		*field = short_string(name, value);
	else if (strcmp(name, "delivery_mode") == 0)
		properties->delivery_mode = (int) whole_number(name, value, 1, PROPERTIES_PERSISTENT);
	else if (strcmp(name, "priority") == 0)
		properties->priority = (int) whole_number(name, value, 0, PG_UINT8_MAX);
	else if (strcmp(name, "timestamp") == 0)
	{
		/* The broker converts it to milliseconds. */
		properties->timestamp = whole_number(name, value, 0, PG_INT64_MAX / 1000);
		properties->has_timestamp = value != NULL;
	}
	else if (strcmp(name, "route") != 0 && strcmp(name, "route_position") != 0 && strcmp(name, "route_id") != 0)
		ereport(
		    ERROR,
		    (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		     errmsg("unrecognized key \"%s\" in argument \"properties\"", name),
		     errhint("Valid keys: content_type, content_encoding, delivery_mode, priority, correlation_id, reply_to, "
		             "expiration, message_id, timestamp, type, user_id, app_id, cluster_id.")));
}

/* The defaults, overridden by the members of `given`. */
static void
read_properties(Jsonb *given, const OutboxMessage *message, WireProperties *properties)
{
	JsonbIterator *members = given != NULL ? JsonbIteratorInit(&given->root) : NULL;
	JsonbIteratorToken token;
	JsonbValue value;
	const char *name = "";

	properties_init(properties);
	properties->delivery_mode = PROPERTIES_PERSISTENT;
	properties->message_id = wire_bytes(text_to_cstring(message->message_id));
	while ((token = JsonbIteratorNext(&members, &value, true)) != WJB_DONE)
	{
		if (token == WJB_KEY)
			name = pnstrdup(value.val.string.val, value.val.string.len);
		else if (token == WJB_VALUE)
			set_property(properties, name, property_text(name, &value));
	}
}

/* A property as the argument of outbox_add() that has its name. */
static NullableDatum
as_argument(Jsonb *given, const char *name)
{
	JsonbValue *value =
	    given != NULL ? getKeyJsonValueFromContainer(&given->root, name, (int) strlen(name), NULL) : NULL;
	const char *string = value != NULL ? property_text(name, value) : NULL;

	return (NullableDatum){string != NULL ? CStringGetTextDatum(string) : (Datum) 0, string == NULL};
}

/* Check the arguments as outbox_add() does. */
static void
read_message(FunctionCallInfo fcinfo, Jsonb *given, OutboxMessage *message)
{
	LOCAL_FCINFO(add, ARG_NOT_BEFORE + 1);

	arg_not_null(fcinfo, ARG_PAYLOAD, "body");
	if (toast_raw_datum_size(PG_GETARG_DATUM(ARG_PAYLOAD)) - VARHDRSZ > (Size) acemq_max_body_size * 1024)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
		                errmsg("argument \"body\" is larger than acemq.max_body_size"),
		                errhint("Raise acemq.max_body_size; raw messages do not use the claim-check store.")));
	if (given != NULL && !JB_ROOT_IS_OBJECT(given))
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_PARAMETER_VALUE), errmsg("argument \"properties\" must be a JSON object"),
		         errhint("For example: {\"content_type\": \"text/plain\"}.")));

	for (int i = 0; i <= ARG_NOT_BEFORE; i++)
		add->args[i] = i <= ARG_PAYLOAD ? fcinfo->args[i] : (NullableDatum){.isnull = true};
	add->args[ARG_HEADERS] = fcinfo->args[RAW_HEADERS];
	add->args[ARG_ORDERING_KEY] = fcinfo->args[RAW_ORDERING_KEY];
	add->args[ARG_NOT_BEFORE] = fcinfo->args[RAW_NOT_BEFORE];
	add->args[ARG_MESSAGE_ID] = as_argument(given, "message_id");
	add->args[ARG_REPLY_TO] = as_argument(given, "reply_to");
	outbox_args_read_bare(add, 0, ARG_NOT_BEFORE + 1, PAYLOAD_BYTEA, message);
}

Datum
acemq_outbox_add_raw(PG_FUNCTION_ARGS)
{
	Jsonb *given = outbox_args_headers(fcinfo, RAW_PROPERTIES);
	OutboxMessage message;
	WireProperties properties;
	WireTable headers = {0};
	Size given_size;
	WireBytes encoded;

	outbox_refuse_read_only("acemq.outbox_add_raw()");
	read_message(fcinfo, given, &message);
	read_properties(given, &message, &properties);
	if (message.headers != NULL)
		outbox_headers_convert(&message, &headers);
	given_size = wire_table_size(&headers);
	outbox_headers_add_trace(&message, false);
	if (message.headers != NULL)
	{
		headers.count = 0;
		outbox_headers_convert(&message, &headers);
		properties_set_headers(&properties, &headers);
	}
	encoded = properties_write(&properties);
	if (encoded.data == NULL || given_size > (Size) acemq_max_headers_size * 1024)
		ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED), errmsg("argument \"headers\" is too large"),
		                errhint("Move large values into the body, or raise acemq.max_headers_size.")));

	message.properties = cstring_to_text_with_len(encoded.data, encoded.len);
	message.content_type = cstring_to_text("");
	message.headers = NULL;
	message.origin = message.reply_to = NULL;
	outbox_record(&message);
	PG_RETURN_TEXT_P(message.message_id);
}
