/*
 * body_json.h
 *		A body's bytes as jsonb.
 */
#ifndef ACEMQ_BODY_JSON_H
#define ACEMQ_BODY_JSON_H

#include "wire/properties.h"

#include "utils/jsonb.h"

/* Raises the server's error unless the bytes are JSON in UTF-8 that jsonb can hold. */
extern Jsonb *body_to_jsonb(WireBytes json);

#endif /* ACEMQ_BODY_JSON_H */
