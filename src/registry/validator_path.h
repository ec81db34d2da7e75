/*
 * validator_path.h
 *		The quick proof that a small payload fits its JSON schema.
 */
#ifndef ACEMQ_VALIDATOR_PATH_H
#define ACEMQ_VALIDATOR_PATH_H

#include "base/acemq.h"

#include "access/htup.h"
#include "utils/jsonb.h"

/* As acemq._json_is_small(). */
#define VALIDATOR_PATH_MAX_PAYLOAD 65536

typedef struct ValidatorPath ValidatorPath;

/* `row` has the columns path and measured_above of acemq._validator. */
extern ValidatorPath *validator_path_from(HeapTupleHeader row);

/* False proves nothing.  It leaves garbage in the current memory context. */
extern bool validator_path_accepts(const ValidatorPath *validator, Jsonb *payload);

#endif /* ACEMQ_VALIDATOR_PATH_H */
