/*
 * selector.c
 *		Picks a key out of a message without running user code.
 */
#include "selector.h"

#include "base/compat.h"
#include "base/utf8.h"
#include "wire/header_json.h"

#include "common/hashfn.h"
#include "utils/builtins.h"

#define HEADER_PREFIX  "header:"
#define PAYLOAD_PREFIX "payload:"

typedef enum SelectorKind
{
	SELECT_ID,
	SELECT_CORRELATION_ID,
	SELECT_ROUTING_KEY,
	SELECT_HEADER,
	SELECT_PAYLOAD
} SelectorKind;

struct Selector
{
	SelectorKind kind;
	char *header; /* UTF-8 */
	Datum *path;  /* of text */
	int depth;
};

/* Split a.b.c at its dots. */
static void
parse_path(Selector *selector, const char *path)
{
	selector->kind = SELECT_PAYLOAD;
	selector->path = palloc(sizeof(Datum) * (strlen(path) + 1));
	for (;;)
	{
		int len = (int) strcspn(path, ".");

		selector->path[selector->depth++] = PointerGetDatum(cstring_to_text_with_len(path, len));
		if (path[len] == '\0')
			return;
		path += len + 1;
	}
}

Selector *
selector_parse(const char *text)
{
	Selector *selector = palloc0(sizeof(Selector));

	if (strcmp(text, "id") == 0)
		selector->kind = SELECT_ID;
	else if (strcmp(text, "correlation_id") == 0)
		selector->kind = SELECT_CORRELATION_ID;
	else if (strcmp(text, "routing_key") == 0)
		selector->kind = SELECT_ROUTING_KEY;
	else if (strncmp(text, HEADER_PREFIX, strlen(HEADER_PREFIX)) == 0)
		*selector = (Selector){SELECT_HEADER, pstrdup(utf8_cstring(text + strlen(HEADER_PREFIX), "selector"))};
	else if (strncmp(text, PAYLOAD_PREFIX, strlen(PAYLOAD_PREFIX)) == 0)
		parse_path(selector, text + strlen(PAYLOAD_PREFIX));
	else
	{
		pfree(selector);
		return NULL;
	}
	return selector;
}

bool
selector_names_field(const Selector *selector)
{
	return selector->kind == SELECT_HEADER || selector->kind == SELECT_PAYLOAD;
}

/* A payload field as text, like #>>; NULL if it is missing, null or empty. */
static char *
payload_key(const Selector *selector, Jsonb *payload)
{
	bool missing = true;
	Datum found = payload != NULL ? jsonb_get_element(payload, selector->path, selector->depth, &missing, false) : 0;
	Jsonb *field;
	JsonbValue scalar;
	char *hex;

	if (missing)
		return NULL;
	field = DatumGetJsonbP(found);
	if (JsonbExtractScalar(&field->root, &scalar))
	{
		if (scalar.type == jbvString)
			return scalar.val.string.len > 0 ? pnstrdup(scalar.val.string.val, scalar.val.string.len) : NULL;
		return scalar.type != jbvNull ? JsonbToCString(NULL, &field->root, 0) : NULL;
	}

	/* An object or array in its binary form: as text, a few thousand numbers like 1e131071 would exceed 1 GB. */
	hex = palloc0((Size) VARSIZE(field) * 2 + 1);
	(void) hex_encode(VARDATA(field), VARSIZE(field) - VARHDRSZ, hex);
	return hex;
}

/* The key of any selector but a payload field. */
static WireBytes
envelope_key(const Selector *selector, const Received *message)
{
	switch (selector->kind)
	{
		case SELECT_ID:
			return message->id;
		case SELECT_CORRELATION_ID:
			return message->correlation_id;
		case SELECT_ROUTING_KEY:
			return message->routing_key;
		default:
			return received_text(message, selector->header);
	}
}

char *
selector_key(const Selector *selector, const Received *message, Jsonb *payload)
{
	WireBytes key;

	if (selector->kind == SELECT_PAYLOAD)
		return payload_key(selector, payload);
	key = envelope_key(selector, message);
	return key.len > 0 ? header_bytes_to_text(key.data, key.len) : NULL;
}

bool
selector_needs_transaction(const Selector *selector, const Received *message)
{
	return selector->kind == SELECT_PAYLOAD && content_needs_transaction(message);
}

uint64
selector_hash(const Selector *selector, const Received *message)
{
	WireBytes key;
	uint64 hash;

	if (selector->kind == SELECT_PAYLOAD)
	{
		Content content;

		content_read(message, &content);
		key = wire_bytes(payload_key(selector, content.payload));
	}
	else
		key = envelope_key(selector, message);
	if (key.len == 0)
		return 0;
	hash = hash_bytes_extended((const unsigned char *) key.data, key.len, 0);
	return Max(hash, 1);
}
