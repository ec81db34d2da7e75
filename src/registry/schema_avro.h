/*
 * schema_avro.h
 *		Avro bodies that carry the id of a registered schema.
 */
#ifndef ACEMQ_SCHEMA_AVRO_H
#define ACEMQ_SCHEMA_AVRO_H

#include "base/acemq.h"

#include "utils/jsonb.h"

/*
 * Decode by the writer's schema, in a transaction.  Returns NULL and sets *problem if the
 * body or its schema is at fault; a registry that cannot be read raises an error.
 */
extern Jsonb *schema_avro_payload(const char *body, int len, const char **problem);

#endif /* ACEMQ_SCHEMA_AVRO_H */
