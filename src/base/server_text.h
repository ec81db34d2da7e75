/*
 * server_text.h
 *		Text of the worker and the broker in the encoding of this database.
 *
 * May depend on: acemq.h.
 */
#ifndef ACEMQ_SERVER_TEXT_H
#define ACEMQ_SERVER_TEXT_H

#include "base/acemq.h"

/*
 * UTF-8 in, text of this database out, palloc'd.  If it does not convert, or is
 * no UTF-8 after all, every byte beyond ASCII becomes a question mark.  Inside a
 * transaction.
 */
extern char *server_text(const char *utf8);

/* The other way, for text that is valid in this database. */
extern char *server_text_to_utf8(const char *text);

/*
 * The encoding by whose characters text of this database is cut.  Where the
 * server knows none (SQL_ASCII) that is UTF-8: half a character would make the
 * text unreadable for who speaks it.
 */
extern int server_text_encoding(void);

/* In place: every byte beyond ASCII becomes a question mark. */
extern void server_text_mask(char *text);

/* From one encoding to another, palloc'd; NULL if it does not convert.  Never raises an error for what it is given. */
extern char *server_text_convert(const char *text, int from, int to);

#endif /* ACEMQ_SERVER_TEXT_H */
