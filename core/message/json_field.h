/*
 * json_field.h
 *		Finds a field in a JSON text, without building its value.
 *
 * It takes all that JSON allows, also what jsonb refuses: U+0000, half of a surrogate
 * pair, any exponent and any depth.  A value is the piece of the text that spells it.
 */
#ifndef ACEMQ_JSON_FIELD_H
#define ACEMQ_JSON_FIELD_H

#include "base/acemq.h"
#include "wire/properties.h"

typedef enum FieldSearch
{
	FIELD_FOUND,
	FIELD_MISSING,
	FIELD_IN_BROKEN_JSON, /* the text begins like an object or array, but is no JSON in UTF-8 */
	FIELD_IN_OTHER_TEXT
} FieldSearch;

/*
 * Follow a path of at least one step in UTF-8, like the operator #>.  Of equal names the last
 * counts.  A field of a member that is null is found as null.
 */
[[nodiscard]] extern FieldSearch json_field(WireBytes json, char *const *path, int depth, WireBytes *field);

/* The `name` of an array's element is absent. */
typedef void (*MemberVisitor)(int index, WireBytes name, WireBytes value, void *argument);

/* Visit the members of an object or array.  False if the text turns out to be no JSON value. */
extern bool json_visit_members(WireBytes json, MemberVisitor visit, void *argument);

/* The text of a string value, in UTF-8.  Half of a surrogate pair is encoded like a character. */
extern WireBytes json_string_text(WireBytes string);

static inline bool
json_is_container(WireBytes value)
{
	return value.data[0] == '{' || value.data[0] == '[';
}

static inline bool
json_is_null(WireBytes value)
{
	return value.data[0] == 'n';
}

#endif /* ACEMQ_JSON_FIELD_H */
