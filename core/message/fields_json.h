/*
 * fields_json.h
 *		A table of AMQP fields as JSON text.
 */
#ifndef ACEMQ_FIELDS_JSON_H
#define ACEMQ_FIELDS_JSON_H

#include "received.h"

#include "lib/stringinfo.h"

/* Append it as an object, in the database encoding. */
extern void fields_append_json(StringInfo json, const WireTable *table);

#endif /* ACEMQ_FIELDS_JSON_H */
