/*
 * encoding.h
 *		Text in the encoding of the database.
 *
 * Implemented by src/base/server_text.c and src/wire/header_json.c for the extension,
 * and by managed/db/encoding.c for acemq-relay.
 */
#ifndef ACEMQ_ENCODING_H
#define ACEMQ_ENCODING_H

#include "base/acemq.h"

/* Text that is valid in this database, as palloc'd UTF-8. */
extern char *server_text_to_utf8(const char *text);

/*
 * The encoding by whose characters text of this database is cut.  Where the
 * server knows none (SQL_ASCII) that is UTF-8: half a character would make the
 * text unreadable for who speaks it.
 */
extern int server_text_encoding(void);

/*
 * Received bytes as a palloc'd string of the database.  Bytes that are not UTF-8
 * text which the database can hold come in bytea's hex format (\x00ff).
 */
extern char *header_bytes_to_text(const char *data, int len);

#endif /* ACEMQ_ENCODING_H */
