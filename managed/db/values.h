/*
 * values.h
 *		The values of results, and array parameters.
 */
#ifndef ACEMQ_VALUES_H
#define ACEMQ_VALUES_H

#include "base/runtime.h"

#include "lib/stringinfo.h"
#include "libpq-fe.h"

#include "parameter.h"

/* A palloc'd, terminated copy of a text or bytea value, or NULL. */
extern char *result_text(const PGresult *result, int row, int column);
/* A boolean, integer or timestamp. */
extern int64 result_int(const PGresult *result, int row, int column, int64 if_null);
/* Append the members of a jsonb object by the rules of json_headers.h.  Returns NULL, or what is wrong with it. */
[[nodiscard]] extern const char *result_fields(const PGresult *result, int row, int column, WireTable *table);

/* Build an array literal, which is complete after each call. */
extern StringInfo array_create(void);
extern void array_add_int(StringInfo array, int64 value);
extern void array_add_text(StringInfo array, const char *value);

#endif /* ACEMQ_VALUES_H */
