/*
 * server_text.h
 *		Text of the worker and the broker in the encoding of this database.
 *
 * May depend on: encoding.h.
 */
#ifndef ACEMQ_SERVER_TEXT_H
#define ACEMQ_SERVER_TEXT_H

#include "host/encoding.h"

/*
 * UTF-8 in, text of this database out, palloc'd.  If it does not convert, or is
 * no UTF-8 after all, every byte beyond ASCII becomes a question mark.  Inside a
 * transaction.
 */
extern char *server_text(const char *utf8);

/* From one encoding to another, palloc'd; NULL if it does not convert.  Never raises an error for what it is given. */
extern char *server_text_convert(const char *text, int from, int to);

#endif /* ACEMQ_SERVER_TEXT_H */
