/*
 * results.h
 *		The table acemq.idempotency_result.
 */
#ifndef ACEMQ_RESULTS_H
#define ACEMQ_RESULTS_H

#include "idempotency_table.h"

/* Record the request of a key that this transaction has just claimed.  Raises AQ012 if another one is unfinished. */
extern void results_begin(const text *key, TimestampTz recorded_at, const text *request, const text *owner);

/*
 * The key's result at the active snapshot, or NULL if it has none.  Raises AQ012
 * if the key has another request.
 */
extern text *results_get(const text *key, TimestampTz recorded_at, const text *request);

/* For a key that this transaction has just confirmed.  `result` and `owner` may be NULL. */
extern void results_finish(const text *key, const IdempotencyState *before, TimestampTz recorded_at, const text *result,
                           const text *owner);

/* Delete the request of a claim that this transaction has just given up. */
extern void results_forget(const text *key, TimestampTz recorded_at);

/* Delete a key's unfinished requests, unless it is claimed or confirmed now.  False if it has deleted none. */
extern bool results_forget_unfinished(text *key);

/* Delete the results whose keys are gone. */
extern void results_purge(void);

/* False if the table has no pages.  Waits for no lock. */
extern bool results_may_exist(void);

#endif /* ACEMQ_RESULTS_H */
