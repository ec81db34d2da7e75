/*
 * header_json.h
 *		jsonb <-> neutral header list, with every rule of docs/reference/protocol.md 1.4.
 *
 * May depend on: encoding.h, json_headers.h.
 */
#ifndef ACEMQ_HEADER_JSON_H
#define ACEMQ_HEADER_JSON_H

#include "host/encoding.h"
#include "host/json_headers.h"

/*
 * The reverse of header_json_to_table(), in a transaction.  Every kind has a JSON form and no value raises
 * an error: integers, floats, decimals and timestamps (seconds) are numbers;
 * NaN and the infinities are strings.  Strings, names and byte arrays are
 * strings, in bytea's hex format (\x00ff) if they are not UTF-8 text that the
 * database can hold.
 */
extern Jsonb *header_table_to_json(const WireTable *table);

#endif /* ACEMQ_HEADER_JSON_H */
