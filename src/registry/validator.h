/*
 * validator.h
 *		Checking a message against the JSON schema of its type.
 */
#ifndef ACEMQ_VALIDATOR_H
#define ACEMQ_VALIDATOR_H

#include "base/acemq.h"
#include "wire/properties.h"

#include "utils/jsonb.h"

typedef struct Refusal
{
	int sqlerrcode;
	const char *message; /* NULL: it is not refused */
	const char *hint;
} Refusal;

/* Is any subject checked, and is this one?  Both need a transaction. */
extern bool validator_any(void);
extern bool validator_exists(const char *subject);

/* `json` is UTF-8.  `payload` is the same as jsonb, or NULL.  Needs a snapshot, and no privilege. */
extern Refusal validator_check(const char *subject, int32 version, WireBytes json, Jsonb *payload, bool is_received);

#endif /* ACEMQ_VALIDATOR_H */
