/*
 * log_text.h
 *		Text of publishers and handlers, made fit for logs and headers.
 */
#ifndef ACEMQ_LOG_TEXT_H
#define ACEMQ_LOG_TEXT_H

#include "wire/properties.h"

/* A copy of text of this database with at most so many bytes, and only whole, valid characters. */
extern char *log_text_clip(const char *text, int limit);

/* Received bytes in double quotes, clipped, as printable ASCII.  Needs no transaction. */
extern char *log_text_quote(WireBytes bytes);

/* Clipped text as UTF-8, with question marks if it does not convert.  In a transaction. */
extern char *log_text_utf8(const char *text);

#endif /* ACEMQ_LOG_TEXT_H */
