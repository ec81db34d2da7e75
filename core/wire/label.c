/*
 * label.c
 *		Reading a content type or a content encoding, as a list of words in any case.
 */
#include "label.h"

typedef struct Charset
{
	const char *name; /* for iconv */
	const char *spellings;
} Charset;

/* A fixed list, so that a publisher cannot choose which of iconv's modules the server loads. */
static const Charset charsets[] = {
    {"ISO-8859-1", "iso-8859-1 iso8859-1 iso_8859-1 iso8859_1 latin1 latin-1 latin_1"},
    {"ISO-8859-15", "iso-8859-15 iso8859-15 latin9 latin-9"},
    {"WINDOWS-1252", "windows-1252 cp1252"},
    {"UTF-16", "utf-16 utf16 utf_16"},
    {"UTF-16LE", "utf-16le utf-16-le utf16le"},
    {"UTF-16BE", "utf-16be utf-16-be utf16be"},
};

static bool
is_separator(char c)
{
	return c == ' ' || c == '\t' || c == ',' || c == ';' || c == ':' || c == '=' || c == '"';
}

/* Take the next word off a label; empty at its end. */
static WireBytes
next_word(WireBytes *label)
{
	WireBytes word;

	for (; label->len > 0 && is_separator(*label->data); label->len--)
		label->data++;
	word = (WireBytes){label->data, 0};
	for (; label->len > 0 && !is_separator(*label->data); label->len--, label->data++)
		word.len++;
	return word;
}

/* Is the word in this list, in any case? */
static bool
is_one_of(WireBytes word, const char *words)
{
	WireBytes list = wire_bytes(words);

	while (list.len > 0)
	{
		WireBytes entry = next_word(&list);

		if (entry.len == word.len && pg_strncasecmp(entry.data, word.data, word.len) == 0)
			return true;
	}
	return false;
}

bool
label_mentions(WireBytes label, const char *words)
{
	while (label.len > 0)
	{
		if (is_one_of(next_word(&label), words))
			return true;
	}
	return false;
}

bool
content_type_is(WireBytes content_type, const char *media_type)
{
	return is_one_of(next_word(&content_type), media_type);
}

bool
content_type_is_json(WireBytes content_type)
{
	const int len = sizeof("/json") - 1;
	WireBytes type = next_word(&content_type);

	return type.len >= len && is_one_of((WireBytes){type.data + type.len - len, len}, "/json +json");
}

bool
content_type_is_generic(WireBytes content_type)
{
	WireBytes type = next_word(&content_type);

	return type.len == 0 || is_one_of(type, "text/plain application/octet-stream text/x-json application/x-json");
}

const char *
label_charset(WireBytes content_type, WireBytes content_encoding)
{
	WireBytes label = content_encoding;

	while (content_type.len > 0)
	{
		if (is_one_of(next_word(&content_type), "charset"))
			label = next_word(&content_type);
	}
	if (label.len == 0 || label_mentions(label, "utf-8"))
		return NULL;
	for (int i = 0; i < (int) lengthof(charsets); i++)
	{
		if (label_mentions(label, charsets[i].spellings))
			return charsets[i].name;
	}
	return NULL;
}

WireBytes
content_type_for_utf8_json(WireBytes content_type)
{
	WireBytes rest = content_type;
	char *kept;
	int len = 0;

	if (!content_type_is_json(content_type))
		return wire_bytes("application/json");
	kept = palloc(content_type.len);
	while (rest.len > 0)
	{
		const char *start = rest.data;
		bool is_charset = is_one_of(next_word(&rest), "charset");
		bool is_outdated = is_charset && !is_one_of(next_word(&rest), "utf-8 utf8");

		/* A closing quote belongs to the word before it. */
		if (rest.len > 0 && *rest.data == '"')
			rest = (WireBytes){rest.data + 1, rest.len - 1};
		if (!is_outdated)
		{
			memcpy(kept + len, start, rest.data - start);
			len += (int) (rest.data - start);
		}
	}
	return (WireBytes){kept, len};
}
