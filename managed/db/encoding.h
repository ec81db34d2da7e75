/*
 * encoding.h
 *		Text in the encoding of the database, which the plain SQL install requires to be UTF8.
 */
#ifndef ACEMQ_DB_ENCODING_H
#define ACEMQ_DB_ENCODING_H

#include "host/encoding.h"
#include "wire/properties.h"

/* Can a value of type text hold these bytes? */
extern bool bytes_are_text(WireBytes bytes);

#endif /* ACEMQ_DB_ENCODING_H */
