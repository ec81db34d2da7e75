/*
 * label.h
 *		Reading a content type or a content encoding.  Pure.
 */
#ifndef ACEMQ_LABEL_H
#define ACEMQ_LABEL_H

#include "properties.h"

/* kombu names a compression in this header, and not in the content encoding. */
#define HEADER_COMPRESSION "compression"

/* Does the label have one of these words, which are separated by spaces? */
extern bool label_mentions(WireBytes label, const char *words);

/* The charset of the content type, else of the content encoding, by iconv's name.  NULL: the body is read as UTF-8. */
extern const char *label_charset(WireBytes content_type, WireBytes content_encoding);

/* Does the content type say JSON?  If not, is it missing, or a default that clients also put on JSON? */
extern bool content_type_is_json(WireBytes content_type);
extern bool content_type_is_generic(WireBytes content_type);

/* For a new body of JSON in UTF-8: a JSON content type without any other charset, or else application/json. */
extern WireBytes content_type_for_utf8_json(WireBytes content_type);

/* Is it this media type, whatever its case and parameters? */
extern bool content_type_is(WireBytes content_type, const char *media_type);

/* Some .NET publishers begin UTF-8 with a byte order mark, and RFC 8259 lets a parser ignore it. */
static inline WireBytes
content_without_bom(WireBytes json)
{
	if (json.len >= UTF8_BOM_LEN && memcmp(json.data, UTF8_BOM, UTF8_BOM_LEN) == 0)
		return (WireBytes){json.data + UTF8_BOM_LEN, json.len - UTF8_BOM_LEN};
	return json;
}

#endif /* ACEMQ_LABEL_H */
