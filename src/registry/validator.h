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
	const char *awaits; /* if a consumer cannot read the version yet: as acemq.dead_letter.awaits */
} Refusal;

/* Is any subject checked, and is this one?  Both need a transaction. */
extern bool validator_any(void);
extern bool validator_exists(const char *subject);

/* A number above 0 that changes with the table, as of the last call of those two. */
extern uint64 validator_changes(void);

/* True if the payload is quickly seen to fit.  `json` is UTF-8.  `payload` is the same as jsonb, or NULL. */
extern bool validator_accepts(const char *subject, int32 version, WireBytes json, Jsonb *payload);

/* Otherwise: call the extension's function of this name, which returns a refusal.  Needs a snapshot, and no privilege. */
extern Refusal validator_ask(const char *name, int nargs, const Oid *types, const NullableDatum *args);

#endif /* ACEMQ_VALIDATOR_H */
