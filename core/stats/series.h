/*
 * series.h
 *		Labelled event counters for acemq.metrics that any process can add to.
 */
#ifndef ACEMQ_SERIES_H
#define ACEMQ_SERIES_H

#include "base/acemq.h"

#include "port/atomics.h"
#include "storage/spin.h"

/* A duration histogram.  The upper bounds are inclusive, and the last bucket has none. */
#define DURATION_BUCKETS 19
extern const int64 duration_bounds_us[DURATION_BUCKETS - 1];
extern int duration_bucket(int64 duration_us);

typedef enum SeriesKind
{
	SERIES_REQUEST,  /* labels: routing key, message type */
	SERIES_REPLAY,   /* queue */
	SERIES_PIPELINE, /* pipeline, step */
	SERIES_SAGA      /* saga */
} SeriesKind;

/* Series with labels of their own; later ones are labelled "(other)" and keep only kind and outcome. */
#define SERIES_LABELLED 256
#define SERIES_MAX      (SERIES_LABELLED + 32)

/* In the database encoding, cut to fit, padded with zeros. */
typedef struct SeriesKey
{
	SeriesKind kind;
	char outcome[20];
	char labels[2][128];
} SeriesKey;

typedef struct Series
{
	SeriesKey key;
	pg_atomic_uint64 events;
	pg_atomic_uint64 duration_us;
	pg_atomic_uint64 buckets[DURATION_BUCKETS]; /* of requests only */
} Series;

/* Append-only, so that readers need no lock. */
typedef struct SeriesTable
{
	slock_t append_mutex;
	pg_atomic_uint32 used;
	Series entries[SERIES_MAX];
} SeriesTable;

#endif /* ACEMQ_SERIES_H */
