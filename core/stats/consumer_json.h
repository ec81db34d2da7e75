/*
 * consumer_json.h
 *		A consumer's state and counters as JSON.
 */
#ifndef ACEMQ_CONSUMER_JSON_H
#define ACEMQ_CONSUMER_JSON_H

#include "consumer_stats.h"

#include "lib/stringinfo.h"

extern const char *consume_outcome_name(ConsumeOutcome outcome);
extern char *uuid_text(const pg_uuid_t *id);

/* Append the member "buckets" to an object, or a consumer to an array: see json_text.h. */
extern void put_histogram(StringInfo json, const int64 *buckets);
/* `vhost`: see broker_vhost_identity(); "" leaves it out. */
extern void put_consumer(StringInfo json, const ConsumerStats *consumer, const char *vhost);

#endif /* ACEMQ_CONSUMER_JSON_H */
