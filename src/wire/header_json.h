/*
 * header_json.h
 *		jsonb <-> neutral header list, with every rule of docs/reference/protocol.md 1.4.
 *
 * May depend on: wire_fields.h.
 */
#ifndef ACEMQ_HEADER_JSON_H
#define ACEMQ_HEADER_JSON_H

#include "wire/wire_fields.h"

#include "utils/jsonb.h"

/*
 * Append the members of a jsonb object to `table`: string S, whole number
 * (numeric scale 0) l, other number d, boolean t, object F, array A, null
 * omitted at the top level and V inside.  Strings go out as UTF-8.
 *
 * Errors, raised with ereport(ERROR): not an object, reserved prefix, name
 * empty or over 128 bytes, whole number beyond int64, number beyond a double,
 * nesting over 32, text that is not valid in UTF-8.
 */
extern void header_json_to_table(Jsonb *headers, WireTable *table);

/*
 * The reverse, in a transaction.  Every kind has a JSON form and no value raises
 * an error: integers, floats, decimals and timestamps (seconds) are numbers;
 * NaN and the infinities are strings.  Strings, names and byte arrays are
 * strings, in bytea's hex format (\x00ff) if they are not UTF-8 text that the
 * database can hold.
 */
extern Jsonb *header_table_to_json(const WireTable *table);

/* Received bytes as a palloc'd string in the database's encoding, by the same rule. */
extern char *header_bytes_to_text(const char *data, int len);

#endif /* ACEMQ_HEADER_JSON_H */
