/*
 * selector.c
 *		Picks a key out of a message without running user code.
 */
#include "selector.h"

#include "decode.h"
#include "host/encoding.h"
#include "key_hash.h"
#include "unpack.h"
#include "wire/envelope.h"

#include "common/hashfn.h"
#include "lib/stringinfo.h"

#define HEADER_PREFIX   "header:"
#define PAYLOAD_PREFIX  "payload:"
#define PROPERTY_PREFIX "property:"

typedef enum SelectorKind
{
	SELECT_ID,
	SELECT_CORRELATION_ID,
	SELECT_ROUTING_KEY,
	SELECT_HEADER,
	SELECT_PROPERTY,
	SELECT_PAYLOAD,
	SELECT_SAGA_TOKEN /* orders the consumer of a saga; users cannot choose it */
} SelectorKind;

struct Selector
{
	SelectorKind kind;
	char *name; /* of the header or property, in UTF-8 */
	char **path;
	char **utf8_path;
	int depth;
	Selector *next; /* the next part of a compound key */
};

/* What a message has for one part of its ordering key. */
typedef enum PartState
{
	PART_TEXT,
	PART_JSON,
	PART_NULL,
	PART_MISSING,
	PART_UNKNOWN
} PartState;

/* The body in which the parts of an ordering key are looked up. */
typedef struct Document
{
	Content content;
	WireBytes json; /* absent for Avro, and for other bodies that cannot be JSON */
	bool is_labelled_json;
	bool is_unreadable;
} Document;

/* Split a.b.c at its dots. */
static void
parse_path(Selector *selector, const char *path)
{
	selector->kind = SELECT_PAYLOAD;
	selector->path = palloc(sizeof(char *) * (strlen(path) + 1));
	selector->utf8_path = palloc(sizeof(char *) * (strlen(path) + 1));
	for (;;)
	{
		int len = (int) strcspn(path, ".");
		char *step = pnstrdup(path, len);

		selector->path[selector->depth] = step;
		selector->utf8_path[selector->depth++] = server_text_to_utf8(step);
		if (path[len] == '\0')
			return;
		path += len + 1;
	}
}

/* One part of a list; NULL if it is no selector. */
static Selector *
parse_part(const char *text)
{
	Selector *selector = palloc0(sizeof(Selector));

	if (strcmp(text, "id") == 0)
		selector->kind = SELECT_ID;
	else if (strcmp(text, "correlation_id") == 0)
		selector->kind = SELECT_CORRELATION_ID;
	else if (strcmp(text, "routing_key") == 0)
		selector->kind = SELECT_ROUTING_KEY;
	else if (strcmp(text, "saga_token") == 0)
		selector->kind = SELECT_SAGA_TOKEN;
	else if (strncmp(text, HEADER_PREFIX, strlen(HEADER_PREFIX)) == 0)
		*selector = (Selector){SELECT_HEADER, server_text_to_utf8(text + strlen(HEADER_PREFIX))};
	else if (strncmp(text, PROPERTY_PREFIX, strlen(PROPERTY_PREFIX)) == 0)
		*selector = (Selector){SELECT_PROPERTY, pstrdup(text + strlen(PROPERTY_PREFIX))};
	else if (strncmp(text, PAYLOAD_PREFIX, strlen(PAYLOAD_PREFIX)) == 0)
		parse_path(selector, text + strlen(PAYLOAD_PREFIX));
	else
	{
		pfree(selector);
		return NULL;
	}
	return selector;
}

Selector *
selector_parse(const char *text)
{
	Selector *first = NULL;
	const char *rest = text;

	for (Selector **part = &first;; part = &(*part)->next)
	{
		Size len = strcspn(rest, ",");

		/* A consumer created by 0.2.0 may have a single name with a comma in it. */
		*part = parse_part(pnstrdup(rest, len));
		if (*part == NULL)
			return parse_part(text);
		if (rest[len] == '\0')
			return first;
		rest += len + 1 + strspn(rest + len + 1, " ");
	}
}

static bool
has_part(const Selector *selector, SelectorKind kind)
{
	return selector != NULL && (selector->kind == kind || has_part(selector->next, kind));
}

bool
selector_reads_payload(const Selector *selector)
{
	return has_part(selector, SELECT_PAYLOAD);
}

bool
selector_names_field(const Selector *selector)
{
	return has_part(selector, SELECT_HEADER) || has_part(selector, SELECT_PROPERTY) || selector_reads_payload(selector);
}

bool
selector_is_default_order(const Selector *selector)
{
	return selector != NULL && selector->kind == SELECT_HEADER && selector->next == NULL &&
	       strcmp(selector->name, HEADER_ORDERING_KEY) == 0;
}

/* A reply has its token, UUID:NUMBER, in the property or in the header.  The other may be the responder's own. */
static WireBytes
saga_token(const Received *message)
{
	WireBytes property = message->properties.correlation_id;

	return property.len > 37 && ((const char *) property.data)[36] == ':' ? property : message->correlation_id;
}

/* The key of any selector but a payload field. */
static WireBytes
envelope_key(const Selector *selector, const Received *message)
{
	WireTable properties;

	switch (selector->kind)
	{
		case SELECT_ID:
			return message->id;
		case SELECT_CORRELATION_ID:
			return message->correlation_id;
		case SELECT_ROUTING_KEY:
			return message->routing_key;
		case SELECT_SAGA_TOKEN:
			return saga_token(message);
		case SELECT_PROPERTY:
			properties = message_property_table(message);
			return received_field_text(wire_table_find(&properties, selector->name));
		default:
			return received_text(message, selector->name);
	}
}

/* ---- idempotency keys ---- */

static char *
part_key(const Selector *selector, const Received *message, const Content *content)
{
	WireBytes key;

	if (selector->kind == SELECT_PAYLOAD)
		return content_field(content, selector->path, selector->depth);
	key = envelope_key(selector, message);
	return key.len > 0 ? header_bytes_to_text(key.data, key.len) : NULL;
}

char *
selector_key(const Selector *selector, const Received *message, const Content *content)
{
	StringInfoData joined;

	if (selector->next == NULL)
		return part_key(selector, message, content);

	/* Each part follows its length, so that no two lists of values give the same key. */
	initStringInfo(&joined);
	for (const Selector *part = selector; part != NULL; part = part->next)
	{
		const char *key = part_key(part, message, content);

		if (key == NULL)
			return NULL;
		appendStringInfo(&joined, "%s%zu:%s", part == selector ? "" : ",", strlen(key), key);
	}
	return joined.data;
}

/* ---- ordering keys ---- */

/* An ordering key is read from the text of JSON, because jsonb refuses some messages that have one. */
static void
open_document(const Selector *selector, const Received *message, Document *document)
{
	WireBytes label = message->properties.content_type;
	WireBytes json;
	bool too_large;

	*document = (Document){0};
	if (!selector_reads_payload(selector))
		return;
	content_open(message, &document->content);
	document->is_labelled_json = content_type_is_json(label);
	if (document->content.undecodable || !(document->is_labelled_json || content_type_is_generic(label)))
	{
		content_parse(message, &document->content);
		document->is_unreadable = document->content.claim != NULL || document->content.failed_avro;
		return;
	}
	json = document->content.body.data != NULL ? document->content.body : wire_bytes("");
	if (content_decode_json(message, &json, &too_large) != NULL)
		document->is_unreadable = document->is_labelled_json || (too_large && content_resembles_json(json));
	else
		document->json = content_without_bom(json);
}

static PartState
read_payload_part(const Selector *part, const Document *document, WireBytes *value)
{
	FieldSearch search;

	if (document->is_unreadable)
		return PART_UNKNOWN;
	if (document->json.data != NULL)
		search = json_field(document->json, part->utf8_path, part->depth, value);
	else
	{
		*value = content_field_as_json(&document->content, part->path, part->depth);
		search = value->data != NULL ? FIELD_FOUND : FIELD_MISSING;
	}
	if (search == FIELD_IN_BROKEN_JSON || (search == FIELD_IN_OTHER_TEXT && document->is_labelled_json))
		return PART_UNKNOWN;
	if (search != FIELD_FOUND || wire_bytes_equal(*value, "\"\""))
		return PART_MISSING;
	return json_is_null(*value) ? PART_NULL : PART_JSON;
}

static PartState
read_part(const Selector *part, const Received *message, const Document *document, WireBytes *value)
{
	const WireField *header;

	if (part->kind == SELECT_PAYLOAD)
		return read_payload_part(part, document, value);
	*value = envelope_key(part, message);
	if (value->len > 0)
		return PART_TEXT;
	header = part->kind == SELECT_HEADER ? wire_table_find(&message->headers, part->name) : NULL;
	if (header != NULL && header->kind == WIRE_VOID)
	{
		*value = wire_bytes("null");
		return PART_NULL;
	}

	/* A sender's ordering_key may be empty. */
	*value = wire_bytes("");
	return header != NULL && header->kind == WIRE_STRING && selector_is_default_order(part) ? PART_TEXT : PART_MISSING;
}

/* Null is a value only beside other parts. */
static bool
has_value(const Selector *selector, PartState state)
{
	return state == PART_TEXT || state == PART_JSON || (state == PART_NULL && selector->next != NULL);
}

char *
selector_describe(const Selector *selector, const Received *message)
{
	Document document;
	StringInfoData joined;

	open_document(selector, message, &document);
	initStringInfo(&joined);
	for (const Selector *part = selector; part != NULL; part = part->next)
	{
		WireBytes value;
		PartState state = read_part(part, message, &document, &value);

		if (!has_value(selector, state))
			return NULL;
		if (state == PART_JSON && value.data[0] == '"')
			value = json_string_text(value);
		appendStringInfo(&joined, "%s%s", part == selector ? "" : ", ", header_bytes_to_text(value.data, value.len));
	}
	return joined.data;
}

bool
selector_needs_transaction(const Selector *selector, const Received *message)
{
	return selector_reads_payload(selector) && content_needs_transaction(message);
}

uint64
selector_hash(const Selector *selector, const Received *message)
{
	Document document;
	uint64 hash = 0;

	open_document(selector, message, &document);
	if (document.is_unreadable)
		return SELECTOR_UNKNOWN;
	for (const Selector *part = selector; part != NULL; part = part->next)
	{
		WireBytes value;
		PartState state = read_part(part, message, &document, &value);

		if (state == PART_UNKNOWN)
			return SELECTOR_UNKNOWN;
		if (!has_value(selector, state))
			return state == PART_NULL || selector_is_default_order(selector) ? SELECTOR_NO_ORDER : SELECTOR_MISSING;
		hash = hash_combine64(hash, state == PART_TEXT ? key_hash_of_text(value) : key_hash_of_json(value));
	}
	return Min(Max(hash, SELECTOR_NO_ORDER + 1), SELECTOR_UNKNOWN - 1);
}
