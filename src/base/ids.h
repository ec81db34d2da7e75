/*
 * ids.h
 *		Ids of rows of the outbox, many at once.
 *
 * May depend on: acemq.h.
 */
#ifndef ACEMQ_IDS_H
#define ACEMQ_IDS_H

#include "base/acemq.h"

extern void ids_sort(int64 *ids, int64 count);

/* In a sorted array; NULL if it is not there. */
extern const int64 *ids_find(const int64 *ids, int64 count, int64 id);

/* As a bigint[], for "= ANY ($1)". */
extern Datum ids_array(const int64 *ids, int count);

#endif /* ACEMQ_IDS_H */
