/*
 * key_hash.h
 *		Hashes the value of an ordering key, so that all its spellings agree.
 */
#ifndef ACEMQ_KEY_HASH_H
#define ACEMQ_KEY_HASH_H

#include "json_field.h"

/* Of a text in UTF-8, and of a valid JSON value. */
extern uint64 key_hash_of_text(WireBytes text);
extern uint64 key_hash_of_json(WireBytes value);

#endif /* ACEMQ_KEY_HASH_H */
