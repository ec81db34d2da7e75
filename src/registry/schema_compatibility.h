/*
 * schema_compatibility.h
 *		The compatibility level of a subject.
 */
#ifndef ACEMQ_SCHEMA_COMPATIBILITY_H
#define ACEMQ_SCHEMA_COMPATIBILITY_H

#include "schema_rows.h"

#define SCHEMA_LEVEL_TABLE "schema_compatibility"

/* The recent version, other than the latest, that a new Avro definition is in another layout; 0 if there is none. */
extern int32 schema_reverted_version(const SchemaEntry *entry);

/* Raise an error unless the subject's level allows this new version.  The caller holds the counter's row. */
extern void schema_require_level(const SchemaEntry *entry, int32 version);

#endif /* ACEMQ_SCHEMA_COMPATIBILITY_H */
