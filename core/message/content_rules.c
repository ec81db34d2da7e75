/*
 * content_rules.c
 *		How a body is read, and which headers and properties a handler sees.
 */
#include "content_rules.h"

#include "copy.h"
#include "decode.h"
#include "host/content_reader.h"
#include "wire/claim_check_frame.h"

/* Also after decompression. */
#define SMALL_BODY_BYTES (64 * 1024)

void
content_open(const Received *message, Content *content)
{
	ClaimCheckFrame frame = claim_check_frame_of_bytes(message->body.data, message->body.len);
	WireBytes inner;

	*content = (Content){.body = message->body, .undecodable = frame == CLAIM_CHECK_CHECKED};
	if (frame == CLAIM_CHECK_UNFRAMED)
		return;
	inner = (WireBytes){message->body.data + CLAIM_CHECK_HEADER, message->body.len - CLAIM_CHECK_HEADER};
	if (frame == CLAIM_CHECK_INLINE)
		content->body = inner;
	else if (!claim_check_is_key(inner.data, inner.len))
		content->problem = "the claim check has a malformed key";
	else
	{
		content->claim = pnstrdup(inner.data, inner.len);
		content->problem = psprintf("claim check \"%s\" is not in the store of this database", content->claim);
		content_redeem(content);
	}
}

/* An operator who reads a problem must see what the publisher has declared.  That may be any bytes. */
static void
name_label(Content *content, const char *what, WireBytes label)
{
	char *text;

	if (content->problem == NULL || content->too_large || label.len == 0)
		return;
	text = psprintf("%.*s", label.len, label.data);
	for (char *c = text; *c != '\0'; c++)
		if ((unsigned char) *c < ' ' || (unsigned char) *c > '~')
			*c = '?';
	content->problem = psprintf("%s (%s \"%s\")", content->problem, what, text);
}

void
content_name_labels(const Received *message, Content *content)
{
	if (!content_type_is_json(message->properties.content_type) && !content->failed_avro)
		name_label(content, "content type", message->properties.content_type);
	name_label(content, "content encoding", message->properties.content_encoding);
}

void
content_parse(const Received *message, Content *content)
{
	WireBytes label = message->properties.content_type;
	bool labelled_json = content_type_is_json(label);

	if (content->undecodable)
		return;
	if (labelled_json || content_type_is_generic(label))
		content_parse_as_json(message, content);
	else if (content_type_is(label, AVRO_CONTENT_TYPE))
		content_parse_as_avro(message, content);
	else
		content->problem = "the content type is not JSON";
	content_name_labels(message, content);

	/* A handler that gets small JSON as a payload must not silently get NULL for large JSON. */
	if (content->problem != NULL && (labelled_json || content->too_large))
		content->undecodable = true;
}

void
content_parse_if_small(const Received *message, Content *content)
{
	WireBytes bytes = content->body;

	if (bytes.len <= SMALL_BODY_BYTES && decode_compression(message, &bytes, SMALL_BODY_BYTES) != EXPANSION_TOO_LARGE)
		content_parse(message, content);
}

WireTable
message_header_table(const Received *message)
{
	WireTable table = {0};

	for (int i = 0; i < message->headers.count; i++)
	{
		const WireField *field = &message->headers.fields[i];

		if (!header_is_reserved(field->name, field->name_len))
			*wire_table_add(&table, field->name, field->name_len, field->kind) = *field;
	}
	return table;
}

/* Add a number unless it is negative, which means absent. */
static void
add_number(WireTable *table, const char *name, int64 value)
{
	if (value >= 0)
		wire_table_add_int(table, name, WIRE_INT64, value);
}

WireTable
message_property_table(const Received *message)
{
	const WireProperties *basic = &message->properties;
	WireTable table = {0};

	copy_add_header(&table, "content_type", basic->content_type);
	copy_add_header(&table, "content_encoding", basic->content_encoding);
	add_number(&table, "delivery_mode", basic->delivery_mode);
	add_number(&table, "priority", basic->priority);
	copy_add_header(&table, "correlation_id", basic->correlation_id);
	copy_add_header(&table, "reply_to", basic->reply_to);
	copy_add_header(&table, "expiration", basic->expiration);
	copy_add_header(&table, "message_id", basic->message_id);
	if (basic->has_timestamp)
		wire_table_add_int(&table, "timestamp", WIRE_INT64, (int64) basic->timestamp);
	copy_add_header(&table, "type", basic->type);
	copy_add_header(&table, "user_id", basic->user_id);
	copy_add_header(&table, "app_id", basic->app_id);
	copy_add_header(&table, "cluster_id", basic->cluster_id);
	copy_add_header(&table, "route", received_text(message, "x-acemq-route"));
	add_number(&table, "route_position", received_integer(message, "x-acemq-route-position", -1));
	copy_add_header(&table, "route_id", received_text(message, "x-acemq-route-id"));
	return table;
}
