/*
 * claim_check_shared.h
 *		Payloads that are shared with other services: the files in
 *		acemq.claim_check_directory, and the function acemq.claim_check_fetch.
 *
 * A key that is looked up or deleted may be any string.  A store that fails raises an error.
 */
#ifndef ACEMQ_CLAIM_CHECK_SHARED_H
#define ACEMQ_CLAIM_CHECK_SHARED_H

#include "base/acemq.h"

/*
 * As text, which is how pg_dump and most clients read it, a payload is twice as
 * long, and a row of that has to stay below 1 GB.
 */
#define MAX_PAYLOAD_MB 500

extern bool claim_check_has_directory(void);

/* Write the file of a new key durably.  A rollback removes it. */
extern void claim_check_file_put(const char *key, const bytea *payload);

/* Palloc'd; NULL if there is no such file, or no directory is set. */
extern bytea *claim_check_file_get(const char *key);

/* Have the commit remove the file.  Returns whether there is one. */
extern bool claim_check_file_delete(const char *key);

/* The file, else what the function returns to the current user, else NULL.  Never call it as the owner. */
extern bytea *claim_check_shared_get(const char *key);

#endif /* ACEMQ_CLAIM_CHECK_SHARED_H */
