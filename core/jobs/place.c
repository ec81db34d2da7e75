/*
 * place.c
 *		Describes a message that keeps its place in the database.
 *
 * Both the verdict and the receiver store such messages.  The description is JSON, whose
 * members are mostly named like the columns of acemq.dead_letter.  So one statement can
 * take many messages, and is the same in both hosts.
 */
#include "place.h"

#include "base/json_text.h"
#include "host/encoding.h"
#include "message/decode.h"
#include "message/failure.h"
#include "message/fields_json.h"
#include "message/unpack.h"

#include "common/hashfn.h"
#include "utils/memutils.h"

/* The payload of a held message is only for a person to read, which does not justify parsing a larger one. */
#define MAX_SHOWN_PAYLOAD (1024 * 1024)

/* Of selector_hash().  With a new one, the stored rows are sorted anew. */
#define LANE_VERSION 2

int32
place_rule(const char *host, const char *ordered_by, const char *key, const char *scope)
{
	const char *rule =
	    psprintf("%d %s %d %s\n%s\n%s", LANE_VERSION, host, server_text_encoding(), ordered_by, key, scope);

	/* Zero is for rows whose lane no receiver has computed. */
	return (int32) hash_bytes_extended((const unsigned char *) rule, (int) strlen(rule), 0) | 1;
}

static void
put_if_any(StringInfo json, const char *name, const char *text)
{
	if (text != NULL)
		put_text(json, name, text);
}

static void
put_attribute(StringInfo json, const char *name, WireBytes value)
{
	if (value.len > 0)
		put_text(json, name, header_bytes_to_text(value.data, value.len));
}

static void
put_range(StringInfo json, const char *name, int start, int len)
{
	put(json, name, psprintf("[%d,%d]", start, len));
}

/* Returns where the value starts in `bytes`. */
static int
put_binary(StringInfo json, StringInfo bytes, const char *name, WireBytes value)
{
	int start = bytes->len;

	if (value.len > 0)
		appendBinaryStringInfo(bytes, value.data, value.len);
	put_range(json, name, start, value.len);
	return start;
}

void
place_put_ordering_key(StringInfo json, const Selector *ordered_by, const Received *message)
{
	const char *key = ordered_by != NULL ? selector_describe(ordered_by, message) : NULL;

	/* put_text() would leave out an empty key. */
	if (key != NULL)
	{
		put(json, "ordering_key", "");
		json_text_quote(json, key);
	}
}

void
place_put_key(StringInfo json, const Selector *key, const Received *message)
{
	Content content = {0};

	if (selector_reads_payload(key))
	{
		content_open(message, &content);
		content_parse(message, &content);
	}
	if (key != NULL)
		put_if_any(json, "key", selector_key(key, message, &content));
}

static void
put_position(StringInfo json, const JobHeader *job, uint64 lane)
{
	if (job->row != 0)
		put_int(json, "id", job->row);
	put_int(json, "lane", (int64) lane);
	put_int(json, "lane_rule", job->lane_rule);
	put_int(json, "received", job->received_at);
}

/* The UTF-8 that the database is to parse; absent if there is none. */
static WireBytes
shown_json(const Received *message, const Content *content)
{
	WireBytes label = message->properties.content_type;
	WireBytes json = content->body;
	bool too_large;

	if (content->undecodable || json.len > MAX_SHOWN_PAYLOAD ||
	    !(content_type_is_json(label) || content_type_is_generic(label)) ||
	    content_decode_json(message, &json, &too_large) != NULL || json.len > MAX_SHOWN_PAYLOAD)
		return WIRE_ABSENT;
	return json;
}

/* The body, and what depends on it. */
static void
put_content(StringInfo json, StringInfo bytes, const Place *place)
{
	const Received *message = place->message;
	int body_start = put_binary(json, bytes, "body", message->body);
	Content content;
	WireBytes shown;

	content_open(message, &content);
	shown = shown_json(message, &content);
	if (shown.len > 0 && shown.data == message->body.data)
		put_range(json, "json", body_start, shown.len);
	else if (shown.len > 0)
		(void) put_binary(json, bytes, "json", shown);

	if (place->request_key != NULL)
		put_text(json, "key", place->request_key);
	else
		place_put_key(json, place->key, message);
	place_put_ordering_key(json, place->ordered_by, message);
}

static void
put_envelope(StringInfo json, StringInfo bytes, const Place *place)
{
	const Job *job = place->job;
	WireTable headers = message_header_table(place->message);

	put_text(json, "queue", place->queue);
	put_attribute(json, "message_id", place->message->id);
	put_attribute(json, "correlation_id", place->message->correlation_id);
	put_attribute(json, "type", place->message->type);
	put_int(json, "payload_version", place->message->version);
	put_attribute(json, "first_routing_key", place->message->routing_key);
	put(json, "headers", "");
	fields_append_json(json, &headers);
	(void) put_binary(json, bytes, "exchange", job->exchange);
	(void) put_binary(json, bytes, "routing_key", job->routing_key);
	(void) put_binary(json, bytes, "properties", (WireBytes){job->properties, (int) job->header.properties_len});
}

/* A request may have a thousand messages, and each may redeem a large claim check. */
void
place_put_message(StringInfo request, StringInfo bytes, const Place *place)
{
	MemoryContext scratch = AllocSetContextCreate(CurrentMemoryContext, "acemq held message", ALLOCSET_DEFAULT_SIZES);
	MemoryContext caller = MemoryContextSwitchTo(scratch);

	put(request, NULL, "{");
	put_position(request, &place->job->header, place->lane);
	put_int(request, "expires", place->job->header.expires_at);
	put_int(request, "attempts", place->retries);
	put_int(request, "delay_us", place->delay_us);
	put_if_any(request, "error", place->error);
	put_if_any(request, "error_code", place->sqlerrcode != 0 ? failure_sqlstate(place->sqlerrcode) : NULL);
	put_envelope(request, bytes, place);
	put_content(request, bytes, place);
	appendStringInfoChar(request, '}');

	MemoryContextSwitchTo(caller);
	MemoryContextDelete(scratch);
}

void
place_put_dead_letter(StringInfo json, const JobHeader *job, const Selector *ordered_by, const Received *message,
                      bool holds_key)
{
	if (holds_key)
		put_position(json, job, job->lane);

	/* The receiver has read the key in the same way, so this is safe even for a message that has crashed its process. */
	place_put_ordering_key(json, ordered_by, message);
}
