/*
 * payload.c
 *		From the payload argument to the bytes of the message body.
 *
 * The parser of the server judges what is JSON: a message that this accepts is
 * one that a consumer can store in a json column.
 *
 * May depend on: claim_check_store.h, guc.h, label.h, server_text.h, utf8.h, compat.h.
 */
#include "payload.h"

#include "base/compat.h"
#include "base/server_text.h"
#include "base/utf8.h"
#include "claim_check/claim_check_store.h"
#include "config/guc.h"
#include "wire/label.h"

#include <ctype.h>
#include <fnmatch.h>

#include "access/detoast.h"
#include "common/jsonapi.h"
#include "fmgr.h"
#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/jsonb.h"

/* White space around a media type and its parameters (RFC 9110, section 5.6.3). */
#define MEDIA_TYPE_BLANKS " \t"

const char *
payload_default_content_type(PayloadKind kind)
{
	return kind == PAYLOAD_BYTEA ? "application/octet-stream" : "application/json";
}

/* Patterns for fnmatch(); suffixes are those of RFC 6839. */
static const char *const json_types[] = {"application/json", "text/json", "?*+json", NULL};
static const char *const text_types[] = {"text/*", NULL};
static const char *const binary_types[] = {"application/octet-stream",
                                           "application/pdf",
                                           "application/vnd.acemq.encrypted",
                                           "avro/binary",
                                           "*protobuf",
                                           "*+proto",
                                           "*avro",
                                           "*msgpack",
                                           "*cbor",
                                           "*bson",
                                           "*thrift",
                                           "*zip",
                                           "*zstd",
                                           "image/png",
                                           "image/jpeg",
                                           "image/gif",
                                           "image/webp",
                                           "audio/*",
                                           "video/*",
                                           NULL};

/* Case and parameters do not matter. */
static bool
is_one_of(const text *content_type, const char *const *patterns)
{
	const char *type = VARDATA_ANY(content_type);
	int len = VARSIZE_ANY_EXHDR(content_type);
	const char *parameters = memchr(type, ';', len);

	if (parameters != NULL)
		len = parameters - type;
	while (len > 0 && strchr(MEDIA_TYPE_BLANKS, type[0]) != NULL)
		type++, len--;
	while (len > 0 && strchr(MEDIA_TYPE_BLANKS, type[len - 1]) != NULL)
		len--;

	type = asc_tolower(type, len);
	while (*patterns != NULL && fnmatch(*patterns, type, 0) != 0)
		patterns++;
	return *patterns != NULL;
}

/*
 * What the json type's own input function does, with the argument's name in the
 * message.  On the text as it came: the message quotes it.
 */
static void
check_json(const char *json, int len)
{
	JsonLexContext *lex = compat_json_lexer(json, len, server_text_encoding());
	JsonParseErrorType result = pg_parse_json(lex, &nullSemAction);

	if (len >= UTF8_BOM_LEN && memcmp(json, UTF8_BOM, UTF8_BOM_LEN) == 0)
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION), errmsg("argument \"payload\" is not well-formed JSON"),
		         errdetail("It begins with a byte order mark (BOM, U+FEFF)."),
		         errhint("Remove the mark, or save the file as UTF-8 without BOM.")));
	if (result != JSON_SUCCESS)
		ereport(ERROR,
		        (errcode(ERRCODE_INVALID_TEXT_REPRESENTATION), errmsg("argument \"payload\" is not well-formed JSON"),
		         errdetail_internal("%s", json_errdetail(result, lex)),
		         errhint("Pass content_type for text that is not JSON, for example content_type => 'text/plain', or "
		                 "cast other bytes to bytea.")));
}

static void
check_wire_size(Size size)
{
	if (size > (Size) acemq_max_body_size * 1024)
		ereport(
		    ERROR,
		    (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
		     errmsg("argument \"payload\" has %zu bytes, which is over the limit", size),
		     errdetail("acemq.max_body_size is %d kB.", acemq_max_body_size),
		     errhint("Have bodies of this size kept in the claim-check store (acemq.claim_check_threshold), or raise "
		             "acemq.max_body_size.")));
}

/* A body that is checked in does not go on the wire. */
static void
check_size(Size size)
{
	if (!claim_check_reached(size))
		check_wire_size(size);
}

static bytea *
jsonb_body(Datum payload)
{
	Jsonb *jsonb = DatumGetJsonbP(payload);
	StringInfoData rendered;
	const char *utf8;
	int len;

	initStringInfo(&rendered);
	(void) JsonbToCString(&rendered, &jsonb->root, VARSIZE(jsonb));
	utf8 = utf8_from_server(rendered.data, rendered.len, &len, "payload");
	check_size(len);
	return cstring_to_text_with_len(utf8, len);
}

/* Before anything is copied, so that a huge value is refused cheaply. */
static void
check_stored_size(Datum payload)
{
	check_size(toast_raw_datum_size(payload) - VARHDRSZ);
}

/* text and bytea have the same layout, so text that is UTF-8 already is stored as it came. */
static bytea *
text_body(Datum payload, bool must_be_json)
{
	text *value;
	const char *utf8;
	int len;

	/* Of other encodings some take more bytes than UTF-8: only the converted text tells. */
	if (GetDatabaseEncoding() == PG_UTF8)
		check_stored_size(payload);
	value = (text *) PG_DETOAST_DATUM_PACKED(payload);
	utf8 = utf8_from_server(VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value), &len, "payload");
	check_size(len);
	if (must_be_json)
		check_json(VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value));
	if (utf8 == VARDATA_ANY(value))
		return (bytea *) value;
	return cstring_to_text_with_len(utf8, len);
}

/* Is it what the output function of bytea writes: \x and pairs of hex digits? */
static bool
spells_bytea(const bytea *body)
{
	const char *data = VARDATA_ANY(body);
	int len = VARSIZE_ANY_EXHDR(body);

	if (len < 2 || len % 2 != 0 || memcmp(data, "\\x", 2) != 0)
		return false;
	for (int i = 2; i < len; i++)
		if (!isxdigit((unsigned char) data[i]))
			return false;
	return true;
}

static void
refuse_text(const char *objection)
{
	ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
	                errmsg("argument \"payload\" is text, not bytea, but %s", objection),
	                errhint("Call acemq.outbox_add_bytes(), or cast the payload to bytea.  For text, use "
	                        "convert_to(payload, 'UTF8').")));
}

/* A driver that sends bytes as an untyped parameter gets the text overload, and the bytes are mangled. */
static bytea *
other_text_body(Datum payload, const text *content_type)
{
	bytea *body;

	if (is_one_of(content_type, binary_types))
		refuse_text(psprintf("content type \"%s\" is binary", text_to_cstring(content_type)));
	body = text_body(payload, false);
	if (spells_bytea(body) && !is_one_of(content_type, text_types))
		refuse_text("consists of \\x and hex digits");
	return body;
}

/* Bytes may come with a frame, and then go on the wire as they are; text never does, being UTF-8. */
static bytea *
bytea_body(Datum payload)
{
	bytea *body;

	check_stored_size(payload);
	body = (bytea *) PG_DETOAST_DATUM_PACKED(payload);
	if (!claim_check_offloads(body))
		check_wire_size(VARSIZE_ANY_EXHDR(body));
	return body;
}

/* Text is sent as UTF-8.  Refuse a label by which a consumer would read other characters. */
static void
check_charset(const bytea *body, const text *content_type)
{
	const char *charset =
	    label_charset((WireBytes){VARDATA_ANY(content_type), VARSIZE_ANY_EXHDR(content_type)}, WIRE_ABSENT);
	const char *data = VARDATA_ANY(body);
	int len = VARSIZE_ANY_EXHDR(body);
	bool differs = false;

	/* UTF-16 differs even for ASCII. */
	for (int i = 0; charset != NULL && i < len && !differs; i++)
		differs = IS_HIGHBIT_SET(data[i]) || charset[0] == 'U';
	if (differs)
		ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
		                errmsg("argument \"content_type\" declares charset \"%s\", but the payload is sent as UTF-8",
		                       asc_tolower(charset, strlen(charset))),
		                errhint("Leave out the charset, or pass the payload as bytea in that charset, for example with "
		                        "convert_to().")));
}

/* The body, whatever charset the content type declares. */
static bytea *
encode(Datum payload, PayloadKind kind, const text *content_type)
{
	switch (kind)
	{
		case PAYLOAD_TEXT:
			if (content_type == NULL || is_one_of(content_type, json_types))
				return text_body(payload, true);
			return other_text_body(payload, content_type);
		case PAYLOAD_JSON:
			return text_body(payload, false);
		case PAYLOAD_JSONB:
			return jsonb_body(payload);
		case PAYLOAD_BYTEA:
			return bytea_body(payload);
	}
	elog(ERROR, "unexpected kind of payload: %d", (int) kind);
}

bytea *
payload_body(Datum payload, PayloadKind kind, const text *content_type)
{
	bytea *body = encode(payload, kind, content_type);

	if (kind != PAYLOAD_BYTEA && content_type != NULL)
		check_charset(body, content_type);
	return body;
}
