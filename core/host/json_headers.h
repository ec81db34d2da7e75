/*
 * json_headers.h
 *		A message's headers, from JSON.
 *
 * Implemented by src/wire/header_json.c for the extension,
 * and by managed/db/values.c for acemq-relay.
 */
#ifndef ACEMQ_JSON_HEADERS_H
#define ACEMQ_JSON_HEADERS_H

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

#endif /* ACEMQ_JSON_HEADERS_H */
