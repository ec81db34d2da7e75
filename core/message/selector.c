/*
 * selector.c
 *		Picks a key out of a message without running user code.
 */
#include "selector.h"

#include "host/encoding.h"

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
	int depth;
	Selector *next; /* the next part of a compound key */
};

/* Split a.b.c at its dots. */
static void
parse_path(Selector *selector, const char *path)
{
	selector->kind = SELECT_PAYLOAD;
	selector->path = palloc(sizeof(char *) * (strlen(path) + 1));
	for (;;)
	{
		int len = (int) strcspn(path, ".");

		selector->path[selector->depth++] = pnstrdup(path, len);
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

char *
selector_describe(const Selector *selector, const Received *message)
{
	Content content = {0};
	StringInfoData joined;

	if (selector_reads_payload(selector))
	{
		content_open(message, &content);
		content_parse(message, &content);
	}
	initStringInfo(&joined);
	for (const Selector *part = selector; part != NULL; part = part->next)
	{
		const char *key = part_key(part, message, &content);

		if (key == NULL)
			return NULL;
		appendStringInfo(&joined, "%s%s", part == selector ? "" : ", ", key);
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
	Content content = {0};
	uint64 hash = 0;

	if (selector_reads_payload(selector))
	{
		content_open(message, &content);
		content_parse(message, &content);
		if (content.claim != NULL || content.too_large || content.failed_avro)
			return SELECTOR_UNKNOWN;
	}
	for (const Selector *part = selector; part != NULL; part = part->next)
	{
		WireBytes key = part->kind == SELECT_PAYLOAD ? wire_bytes(content_field(&content, part->path, part->depth))
		                                             : envelope_key(part, message);

		if (key.len == 0)
			return 0;
		hash = hash_bytes_extended((const unsigned char *) key.data, key.len, hash);
	}
	return Max(hash, 1);
}
