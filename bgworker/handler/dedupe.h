/*
 * dedupe.h
 *		A message's key in acemq.idempotency.
 */
#ifndef ACEMQ_DEDUPE_H
#define ACEMQ_DEDUPE_H

#include "base/acemq.h"

typedef enum Dedupe
{
	DEDUPE_FIRST, /* the key is confirmed if this transaction commits */
	DEDUPE_DUPLICATE,
	DEDUPE_IN_PROGRESS /* somebody else holds it and may yet give it up */
} Dedupe;

extern Dedupe dedupe_record(const char *scope, const char *key);

#endif /* ACEMQ_DEDUPE_H */
