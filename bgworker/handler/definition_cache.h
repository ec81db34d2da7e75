/*
 * definition_cache.h
 *		A handler process's copy of a row of acemq.consumer.
 */
#ifndef ACEMQ_DEFINITION_CACHE_H
#define ACEMQ_DEFINITION_CACHE_H

#include "verdict/definition.h"

/* In a transaction; valid until the next call.  Error if the consumer has been dropped. */
extern const Definition *definition_of(const JobHeader *job);

/* In a transaction: has another handler been committed for this consumer by now? */
extern bool definition_has_other_handler(const JobHeader *job, const Definition *consumer);

/* Read the row again at the next definition_of(): a job can be older than a consumer_alter(). */
extern void definition_forget(void);

#endif /* ACEMQ_DEFINITION_CACHE_H */
