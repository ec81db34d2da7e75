/*
 * slip.c
 *		Reading and writing routing slips.
 */
#include "slip.h"

#include "base/utf8.h"
#include "base/uuid.h"
#include "message/content.h"
#include "message/copy.h"
#include "wire/header_json.h"

#include "utils/json.h"

#define HEADER_ITINERARY "acemq-routing-slip"
#define HEADER_ROUTE     "x-acemq-route"
#define HEADER_POSITION  "x-acemq-route-position"
#define HEADER_RUN_ID    "x-acemq-route-id"

#define BLANKS " \t\r\n"

static bool
too_long(const char *name)
{
	return strlen(utf8_cstring(name, "routing slip")) > ACEMQ_MAX_SHORTSTR;
}

/* A member of a JSON object; NULL if it is missing or null. */
static JsonbValue *
member(JsonbContainer *object, const char *name)
{
	JsonbValue *value = getKeyJsonValueFromContainer(object, name, (int) strlen(name), NULL);

	return value != NULL && value->type != jbvNull ? value : NULL;
}

/* Read one entry of an itinerary.  Returns a problem, or NULL. */
static const char *
read_stop(JsonbValue *entry, SlipStop *stop)
{
	const char *const names[] = {"exchange", "routingKey", "name", "completedAt"};
	const char **fields[] = {&stop->exchange, &stop->routing_key, &stop->name, &stop->completed_at};

	*stop = (SlipStop){"", ""};
	if (entry->type != jbvBinary || !JsonContainerIsObject(entry->val.binary.data))
		return "it is not an object";
	for (int i = 0; i < (int) lengthof(names); i++)
	{
		JsonbValue *value = member(entry->val.binary.data, names[i]);

		if (value != NULL && value->type != jbvString)
			return psprintf("\"%s\" is not a string", names[i]);
		if (value != NULL && value->val.string.len > 0)
			*fields[i] = pnstrdup(value->val.string.val, value->val.string.len);
	}
	if (too_long(stop->exchange) || too_long(stop->routing_key))
		return "\"exchange\" or \"routingKey\" is longer than 255 bytes";
	if (stop->exchange[0] == '\0' && stop->routing_key[0] == '\0')
		return "it has neither \"exchange\" nor \"routingKey\"";
	return NULL;
}

/* Append the entries of the array `name`.  Returns a problem, or NULL. */
static const char *
read_stops(Jsonb *itinerary, const char *name, Slip *slip)
{
	JsonbValue *array = member(&itinerary->root, name);

	if (array == NULL)
		return NULL;
	if (array->type != jbvBinary || !JsonContainerIsArray(array->val.binary.data))
		return psprintf("\"%s\" is not an array", name);
	for (uint32 i = 0; i < JsonContainerSize(array->val.binary.data); i++)
	{
		SlipStop *stop = palloc(sizeof(SlipStop));
		const char *problem = read_stop(getIthJsonbValueFromContainer(array->val.binary.data, i), stop);

		if (problem != NULL)
			return psprintf("entry %u of \"%s\": %s", i + 1, name, problem);
		slip->stops = lappend(slip->stops, stop);
	}
	return NULL;
}

/* Returns a problem, or NULL. */
static const char *
read_itinerary(const WireField *header, Slip *slip)
{
	const char *problem;
	Jsonb *itinerary;

	if (header->kind != WIRE_STRING && header->kind != WIRE_BYTES)
		return "header " HEADER_ITINERARY " is not text";
	itinerary = content_parse_json((WireBytes){header->value.string.data, header->value.string.len}, &problem);
	if (itinerary == NULL)
		return psprintf("header " HEADER_ITINERARY " is not JSON: %s", problem);
	if (!JB_ROOT_IS_OBJECT(itinerary))
		return "header " HEADER_ITINERARY " is not a JSON object";
	problem = read_stops(itinerary, "done", slip);
	slip->position = list_length(slip->stops);
	if (problem == NULL)
		problem = read_stops(itinerary, "steps", slip);
	return problem == NULL && slip->stops == NIL ? "it has no steps" : problem;
}

const char *
slip_from_route(const char *route, const char *pipeline, Slip *slip)
{
	*slip = (Slip){.is_route = true};
	for (route += strspn(route, "," BLANKS); *route != '\0'; route += strspn(route, "," BLANKS))
	{
		SlipStop *stop = palloc0(sizeof(SlipStop));
		Size len = strcspn(route, ",");

		while (strchr(BLANKS, route[len - 1]) != NULL)
			len--;
		stop->exchange = pipeline;
		stop->routing_key = stop->name = pnstrdup(route, len);
		if (too_long(stop->name))
			return "a step name is longer than 255 bytes";
		slip->stops = lappend(slip->stops, stop);
		route += len;
	}
	return NULL;
}

const char *
slip_read(const Received *message, const char *pipeline, Slip *slip)
{
	WireBytes route = received_text(message, HEADER_ROUTE);
	int64 position = received_integer(message, HEADER_POSITION, 0);
	const char *problem;
	const char *names;
	WireField header;

	*slip = (Slip){0};
	if (properties_find_header(&message->properties, HEADER_ITINERARY, &header))
		return read_itinerary(&header, slip);
	if (route.data == NULL)
		return NULL;
	if (pipeline == NULL)
		return "it is the route of a pipeline, but the consumer has no option \"pipeline\"";
	names = header_bytes_to_text(route.data, route.len);
	if (!wire_bytes_equal(route, utf8_cstring(names, "routing slip")))
		return "header " HEADER_ROUTE " is not text";
	problem = slip_from_route(names, pipeline, slip);
	slip->position = (int) Max(0, Min(position, list_length(slip->stops)));
	slip->run_id = received_text(message, HEADER_RUN_ID);
	return problem;
}

const char *
slip_convert_to_route(Slip *slip, const char *pipeline)
{
	for (int i = 0; !slip->is_route && i < list_length(slip->stops); i++)
	{
		const SlipStop *stop = list_nth(slip->stops, i);

		if (stop->routing_key[0] == '\0' || strpbrk(stop->routing_key, "," BLANKS) != NULL ||
		    (i > slip->position && strcmp(stop->exchange, pipeline) != 0))
			return psprintf("step %d is not a step of pipeline \"%s\"", i + 1, pipeline);
	}
	slip->is_route = true;
	return NULL;
}

/* Append `prefix` and the value as a JSON string, unless there is none. */
static void
write_member(StringInfo json, const char *prefix, const char *value)
{
	if (value == NULL)
		return;
	appendStringInfoString(json, prefix);
	escape_json(json, value);
}

/* The stops from `first` up to `end`, compact and in the key order of the AceMQ libraries. */
static void
write_stops(StringInfo json, const Slip *slip, int first, int end)
{
	for (int i = first; i < end; i++)
	{
		const SlipStop *stop = list_nth(slip->stops, i);

		write_member(json, i == first ? "{\"exchange\":" : ",{\"exchange\":", stop->exchange);
		write_member(json, ",\"routingKey\":", stop->routing_key);
		write_member(json, ",\"name\":", stop->name);
		write_member(json, ",\"completedAt\":", stop->completed_at);
		appendStringInfoChar(json, '}');
	}
}

static void
write_itinerary(const Slip *slip, WireTable *headers)
{
	StringInfo json = makeStringInfo();

	appendStringInfoString(json, "{\"steps\":[");
	write_stops(json, slip, slip->position, list_length(slip->stops));
	appendStringInfoString(json, "],\"done\":[");
	write_stops(json, slip, 0, slip->position);
	appendStringInfoString(json, "]}");
	wire_table_add_string(headers, HEADER_ITINERARY, utf8_cstring(json->data, "routing slip"));
}

static void
write_route(const Slip *slip, WireTable *headers)
{
	StringInfo route = makeStringInfo();
	WireBytes run_id = slip->run_id;

	if (run_id.data == NULL)
	{
		char *generated = palloc(UUID_TEXT_LEN + 1);

		uuid_v4(generated);
		run_id = wire_bytes(generated);
	}
	for (int i = 0; i < list_length(slip->stops); i++)
		appendStringInfo(route, "%s%s", i > 0 ? "," : "", ((SlipStop *) list_nth(slip->stops, i))->routing_key);
	wire_table_add_string(headers, HEADER_ROUTE, utf8_cstring(route->data, "routing slip"));
	wire_table_add_int(headers, HEADER_POSITION, WIRE_INT32, slip->position);
	copy_add_header(headers, HEADER_RUN_ID, run_id);
}

void
slip_write(const Slip *slip, WireProperties *properties)
{
	static const char *const replaced[] = {HEADER_ITINERARY, HEADER_ROUTE, HEADER_POSITION, HEADER_RUN_ID};
	WireTable headers = {0};

	for (int i = 0; i < (int) lengthof(replaced); i++)
		properties_remove_header(properties, replaced[i]);
	if (slip->is_route)
		write_route(slip, &headers);
	else
		write_itinerary(slip, &headers);
	properties_set_headers(properties, &headers);
}
