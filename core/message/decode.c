/*
 * decode.c
 *		Undoing the compression and charset that a message declares.
 *
 * Clients disagree on the labels.  Content-encoding holds a compression, a
 * charset or both ("gzip, UTF-8", "gzip:UTF-8"), and kombu calls a zlib stream
 * "application/x-gzip" in a header.  So a label only says that the body is
 * compressed, and the first bytes say how.  Unknown words are ignored.
 */
#include "decode.h"

#include "miscadmin.h"

#define ZLIB_CONST
#include <iconv.h>
#include <zlib.h>

#define GZIP_OR_ZLIB (MAX_WBITS + 32)
#define RAW_DEFLATE  (-MAX_WBITS)
#define FIRST_BUFFER 4096

#define MAX_UTF8_GROWTH 3 /* the euro sign of a single-byte charset */

/* ---- compression ---- */

static bool
begins_with(WireBytes body, const char *magic)
{
	return body.len >= strlen(magic) && memcmp(body.data, magic, strlen(magic)) == 0;
}

/* The header of gzip (RFC 1952), or of zlib without a preset dictionary (RFC 1950).  No JSON begins with either. */
static bool
has_compression_header(WireBytes body)
{
	uint64 header = body.len >= 2 ? big_endian_get(body.data, 2) : 0;

	return header == 0x1f8b || ((header & 0x8f20) == 0x0800 && header % 31 == 0);
}

/* With palloc, an error leaks nothing. */
static void *
zlib_alloc(void *opaque, unsigned count, unsigned size)
{
	return palloc((Size) count * size);
}

static void
zlib_free(void *opaque, void *pointer)
{
	pfree(pointer);
}

/* Leaves *body alone if it is damaged. */
static Expansion
expand(WireBytes *body, int format, int limit)
{
	z_stream stream = {
	    .next_in = (const Bytef *) body->data, .avail_in = body->len, .zalloc = zlib_alloc, .zfree = zlib_free};
	int status = inflateInit2(&stream, format);
	int size = Min(FIRST_BUFFER, limit + 1);
	char *out = palloc(size);
	int len = 0;

	while (status == Z_OK && len <= limit)
	{
		CHECK_FOR_INTERRUPTS();
		if (len == size)
		{
			size = size > limit / 2 ? limit + 1 : size * 2;
			out = repalloc(out, size);
		}
		stream.next_out = (Bytef *) out + len;
		stream.avail_out = size - len;
		status = inflate(&stream, Z_NO_FLUSH);
		len = size - (int) stream.avail_out;

		/* gzip may consist of several members. */
		if (status == Z_STREAM_END && stream.avail_in > 0)
			status = format == RAW_DEFLATE ? Z_DATA_ERROR : inflateReset(&stream);
	}
	(void) inflateEnd(&stream);
	if (len <= limit && status != Z_STREAM_END)
		return EXPANSION_DAMAGED;
	*body = (WireBytes){out, len};
	return len <= limit ? EXPANSION_DONE : EXPANSION_TOO_LARGE;
}

Expansion
decode_compression(const Received *message, WireBytes *body, int limit)
{
	static const char spellings[] = "gzip x-gzip deflate zlib application/x-gzip application/gzip application/zlib";

	if (!label_mentions(message->properties.content_encoding, spellings) &&
	    !label_mentions(received_text(message, HEADER_COMPRESSION), spellings))
		return EXPANSION_DONE;
	if (has_compression_header(*body))
		return expand(body, GZIP_OR_ZLIB, limit);

	/* Either deflate without a header, or a plain body whose label was copied from another message. */
	return expand(body, RAW_DEFLATE, limit) == EXPANSION_TOO_LARGE ? EXPANSION_TOO_LARGE : EXPANSION_DONE;
}

/* ---- charsets ---- */

const char *
decode_charset(const Received *message, WireBytes *body)
{
	const char *charset = label_charset(message->properties.content_type, message->properties.content_encoding);
	char *in = unconstify(char *, body->data);
	size_t in_left = body->len;
	size_t out_left = in_left * MAX_UTF8_GROWTH;
	char *utf8;
	char *out;
	iconv_t converter;

	if (charset == NULL || body->len == 0)
		return NULL;

	/* JSON begins with an ASCII character, which shows the byte order where there is no mark. */
	if (strcmp(charset, "UTF-16") == 0)
		charset = in[0] == '\0' || begins_with(*body, "\xfe\xff") ? "UTF-16BE" : "UTF-16LE";
	utf8 = out = palloc(out_left);
	converter = iconv_open("UTF-8", charset);
	if (converter == (iconv_t) -1)
		return charset;
	(void) iconv(converter, &in, &in_left, &out, &out_left);
	(void) iconv_close(converter);
	if (in_left > 0)
		return charset;
	*body = (WireBytes){utf8, (int) (out - utf8)};
	return NULL;
}

const char *
decode_diagnose(const Received *message, WireBytes body)
{
	if (body.len == 0)
		return "the body is empty";
	if (begins_with(body, "\x1f\x8b") || (body.data[0] == 'x' && has_compression_header(body)))
		return "the body is compressed, but its content encoding does not say so";
	if (begins_with(body, "\xfe\xff") || begins_with(body, "\xff\xfe"))
		return "the body is UTF-16, but its content type does not say so";
	if (label_mentions(message->properties.content_encoding, "br bzip2 compress lz4 lzma snappy xz zip zstd") ||
	    label_mentions(received_text(message, HEADER_COMPRESSION),
	                   "application/x-brotli application/x-bz2 application/x-lzma application/zstd"))
		return "the body is compressed with a method other than gzip and deflate";
	if (received_text(message, "springBatchFormat").data != NULL)
		return "the body is a Spring batch, which needs a handler that takes bytea";
	return NULL;
}
