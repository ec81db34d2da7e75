/*
 * outbox_json.c
 *		The JSON that a receiver will find in an added message.
 *
 * Many serializers return bytes, which get a content type that says nothing.  Receivers
 * parse such a body, so the sender must check it.  sql/common/registry/validator_payload.sql
 * states the rule, and the plain SQL install has this file as acemq._json_to_check().
 */
#include "outbox_json.h"

#include "base/compat.h"
#include "claim_check/claim_check_store.h"
#include "wire/claim_check_frame.h"
#include "wire/label.h"

#include "common/jsonapi.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"

#define JSON_BLANKS       " \t\r\n"
#define DOCUMENT_OPENINGS "{["
#define SCALAR_OPENINGS   "\"-0123456789tfn"

static WireBytes
bytes_of(const struct varlena *value)
{
	return (WireBytes){VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value)};
}

bool
outbox_has_header(const OutboxMessage *message, const char *name)
{
	return message->headers != NULL &&
	       getKeyJsonValueFromContainer(&message->headers->root, name, (int) strlen(name), NULL) != NULL;
}

bool
outbox_is_labelled_json(const OutboxMessage *message)
{
	return content_type_is_json(bytes_of(message->content_type));
}

/* The payload behind the frame of a claim check.  Absent if it is stored elsewhere. */
static WireBytes
unframed(WireBytes body)
{
	ClaimCheckFrame frame = claim_check_frame_of_bytes(body.data, body.len);
	bytea *stored;

	if (frame == CLAIM_CHECK_UNFRAMED)
		return body;
	body = (WireBytes){body.data + CLAIM_CHECK_HEADER, body.len - CLAIM_CHECK_HEADER};
	if (frame == CLAIM_CHECK_INLINE)
		return body;
	if (!claim_check_is_key(body.data, body.len))
		return WIRE_ABSENT;
	stored = claim_check_store_get(cstring_to_text_with_len(body.data, body.len));
	return stored != NULL ? bytes_of(stored) : WIRE_ABSENT;
}

static bool
begins_with_one_of(WireBytes bytes, const char *characters)
{
	return bytes.len > 0 && bytes.data[0] != '\0' && strchr(characters, bytes.data[0]) != NULL;
}

/* Skips a byte order mark and white space. */
static WireBytes
from_first_token(WireBytes body)
{
	if (body.len >= UTF8_BOM_LEN && memcmp(body.data, UTF8_BOM, UTF8_BOM_LEN) == 0)
		body = (WireBytes){body.data + UTF8_BOM_LEN, body.len - UTF8_BOM_LEN};
	while (begins_with_one_of(body, JSON_BLANKS))
		body = (WireBytes){body.data + 1, body.len - 1};
	return body;
}

/* The conversion refuses a zero byte.  No JSON has one, so such a body stays as it is. */
static WireBytes
in_utf8(WireBytes body, const char *charset)
{
	char *converted;

	if (charset == NULL || memchr(body.data, '\0', body.len) != NULL)
		return body;
	converted = (char *) pg_do_encoding_conversion((unsigned char *) unconstify(char *, body.data), body.len,
	                                               pg_char_to_encoding(charset), PG_UTF8);
	return converted == body.data ? body : wire_bytes(converted);
}

static bool
is_json_scalar(WireBytes token)
{
	return pg_verify_mbstr(PG_UTF8, token.data, token.len, true) &&
	       pg_parse_json(compat_json_lexer(token.data, token.len, PG_UTF8), &nullSemAction) == JSON_SUCCESS;
}

WireBytes
outbox_json_to_check(const OutboxMessage *message)
{
	WireBytes label = bytes_of(message->content_type);
	bool is_labelled = content_type_is_json(label);
	const char *charset = label_charset(label, WIRE_ABSENT);
	WireBytes body;
	WireBytes token;
	bool is_document;

	if (!(is_labelled || content_type_is_generic(label)) || (charset != NULL && strstr(charset, "UTF-16") != NULL))
		return WIRE_ABSENT;
	body = unframed(bytes_of(message->body));
	if (body.data == NULL)
		return WIRE_ABSENT;
	token = from_first_token(body);
	is_document = begins_with_one_of(token, DOCUMENT_OPENINGS);

	if (is_labelled)
		return is_document || !outbox_has_header(message, HEADER_COMPRESSION) ? in_utf8(body, charset) : WIRE_ABSENT;
	/* In UTF-16, a zero byte follows the bracket. */
	if (is_document)
		return token.len > 1 && token.data[1] == '\0' ? WIRE_ABSENT : in_utf8(body, charset);
	if (!begins_with_one_of(token, SCALAR_OPENINGS))
		return WIRE_ABSENT;
	token = in_utf8(token, charset);
	return is_json_scalar(token) ? token : WIRE_ABSENT;
}
