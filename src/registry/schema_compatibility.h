/*
 * schema_compatibility.h
 *		The compatibility level of a subject.
 */
#ifndef ACEMQ_SCHEMA_COMPATIBILITY_H
#define ACEMQ_SCHEMA_COMPATIBILITY_H

#include "schema_rows.h"

#define SCHEMA_LEVEL_TABLE "schema_compatibility"

/* InvalidOid until the extension has been updated. */
extern Oid schema_level_table(void);

/* The recent version, other than the latest, that a new Avro definition is in another layout; 0 if there is none. */
extern int32 schema_reverted_version(const SchemaEntry *entry);

/* For the next two, the caller holds the counter's row, so that no version or level changes meanwhile. */

/* Raise AQ009 unless the subject's level allows this new definition, or 22023 if it needs a higher version. */
extern void schema_enforce_level(const SchemaEntry *entry, int32 version);

/* Raises 22023 if there is no such level. */
extern void schema_store_level(text *subject, const text *name);

#endif /* ACEMQ_SCHEMA_COMPATIBILITY_H */
