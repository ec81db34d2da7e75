/*
 * fuzz_slip.c
 *		Routing slips: read from the headers, converted, written and read again.
 *
 * The server parses an itinerary's JSON.  In its place, the header's bytes are
 * read as a tree: { [ and " open a value, } closes it, and a key is one digit.
 */
#include "input.h"

#include "base/uuid.h"
#include "message/content.h"
#include "message/copy.h"
#include "slip/slip.h"

#include "mb/pg_wchar.h"

#define MAX_DEPTH 6

static JsonbValue
string_value(const char *text)
{
	return (JsonbValue){.type = jbvString, .val.string = {(int) strlen(text), pstrdup(text)}};
}

static JsonbValue
take_value(Input *input, int depth)
{
	static const char *const keys[] = {"steps", "done", "exchange", "routingKey", "name", "completedAt", "other", ""};
	int kind = input_byte(input);
	JsonbContainer *container;

	if (kind == '"')
	{
		const uint8 *end = memchr(input->data, '}', input->left);
		const char *text = input_text(input, end != NULL ? end - input->data : input->left);

		(void) input_byte(input);
		return string_value(pg_verify_mbstr(PG_UTF8, text, (int) strlen(text), true) ? text : "");
	}
	if ((kind != '{' && kind != '[') || depth > MAX_DEPTH)
		return (JsonbValue){.type = kind % 2 == 0 ? jbvNull : jbvBool};
	container = palloc0(sizeof(JsonbContainer));
	standin_jsonb_append(container, kind == '{' ? WJB_BEGIN_OBJECT : WJB_BEGIN_ARRAY, NULL);
	while (input->left > 0 && *input->data != '}')
	{
		JsonbValue value;

		if (kind == '{')
		{
			value = string_value(keys[input_byte(input) % lengthof(keys)]);
			standin_jsonb_append(container, WJB_KEY, &value);
		}
		value = take_value(input, depth + 1);
		standin_jsonb_append(container, WJB_VALUE, &value);
	}
	(void) input_byte(input);
	return (JsonbValue){.type = jbvBinary, .val.binary.data = container};
}

Jsonb *
content_parse_json(WireBytes json, const char **problem)
{
	JsonbValue value = take_value(&(Input){(const uint8 *) json.data, json.len}, 0);

	*problem = "not a container";
	return value.type == jbvBinary ? JsonbValueToJsonb(&value) : NULL;
}

JsonbValue *
getKeyJsonValueFromContainer(JsonbContainer *container, const char *key, int len, JsonbValue *result)
{
	MUST(JsonContainerIsObject(container));
	for (int i = 1; i < container->count; i += 2)
	{
		if (strcmp(container->tokens[i].value.val.string.val, key) == 0)
			return &container->tokens[i + 1].value;
	}
	return NULL;
}

JsonbValue *
getIthJsonbValueFromContainer(JsonbContainer *container, uint32 i)
{
	MUST(JsonContainerIsArray(container) && i < JsonContainerSize(container));
	return &container->tokens[i + 1].value;
}

void
uuid_v4(char *text)
{
	memset(text, 'a', UUID_TEXT_LEN);
	text[UUID_TEXT_LEN] = '\0';
}

/* As the next step would. */
static const char *
read_slip(const WireProperties *properties, Slip *slip)
{
	Received message;

	received_read(&message, wire_bytes(""), wire_bytes("queue"), properties_write(properties), WIRE_ABSENT);
	return slip_read(&message, "p", slip);
}

void
fuzz_one(Input *input)
{
	const char *header = input_byte(input) % 2 == 0 ? "acemq-routing-slip" : "x-acemq-route";
	WireTable headers = {0};
	WireProperties properties;
	Slip slip;
	Slip again;

	wire_table_add_string(&headers, "x-acemq-route-position", input_text(input, 3));
	copy_add_header(&headers, header, (WireBytes){(const char *) input->data, (int) input->left});
	properties_init(&properties);
	properties_set_headers(&properties, &headers);
	if (read_slip(&properties, &slip) != NULL || slip.stops == NIL)
		return;
	MUST(slip.position >= 0 && slip.position <= list_length(slip.stops));
	for (int i = 0; i < list_length(slip.stops); i++)
	{
		const SlipStop *stop = list_nth(slip.stops, i);

		MUST(strlen(stop->exchange) <= ACEMQ_MAX_SHORTSTR && strlen(stop->routing_key) <= ACEMQ_MAX_SHORTSTR);
		MUST(stop->exchange[0] != '\0' || stop->routing_key[0] != '\0');
	}
	slip_write(&slip, &properties);
	if (slip_convert_to_route(&slip, "p") != NULL)
		return;
	slip_write(&slip, &properties);
	MUST(read_slip(&properties, &again) == NULL && again.position == slip.position);
	MUST(list_length(again.stops) == list_length(slip.stops));
	for (int i = 0; i < list_length(slip.stops); i++)
		MUST(strcmp(((SlipStop *) list_nth(slip.stops, i))->routing_key,
		            ((SlipStop *) list_nth(again.stops, i))->routing_key) == 0);
}
