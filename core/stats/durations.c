/*
 * durations.c
 *		Histograms of durations: the buckets of the metrics, and the relay's lag.
 */
#include "slot.h"

#include <math.h>

#include "utils/timestamp.h"

const int64 duration_bounds_us[] = {100,    250,    500,    1000,    2500,    5000,    10000,    25000,    50000,
                                    100000, 250000, 500000, 1000000, 2500000, 5000000, 10000000, 30000000, 60000000};

int
duration_bucket(int64 duration_us)
{
	int bucket = 0;

	while (bucket < lengthof(duration_bounds_us) && duration_us > duration_bounds_us[bucket])
		bucket++;
	return bucket;
}

/*
 * Histogram of the time from add to confirm: four buckets per
 * doubling, so a quantile is right within a fifth.
 *
 * Two halves: one is filled for five minutes while the other keeps the five
 * minutes before, so that a reader always sees between five and ten minutes.
 * Only the worker writes; readers take what they find.
 */

#define HALF_LENGTH     (5 * USECS_PER_MINUTE)
#define FIRST_BUCKET_US 10.0

/* In microseconds. */
static double
bucket_start(int bucket)
{
	return FIRST_BUCKET_US * exp2(bucket / 4.0);
}

/* After a pause longer than a half neither half is recent. */
static void
turn_halves(AcemqSlot *slot, TimestampTz now)
{
	uint32 next = 1 - pg_atomic_read_u32(&slot->lags.lag_half);
	bool both = now - (TimestampTz) pg_atomic_read_u64(&slot->lags.lag_since) >= 2 * HALF_LENGTH;

	for (int i = 0; i < ACEMQ_LAG_BUCKETS; i++)
	{
		pg_atomic_write_u32(&slot->lags.lag[next][i], 0);
		if (both)
			pg_atomic_write_u32(&slot->lags.lag[1 - next][i], 0);
	}
	pg_atomic_write_u32(&slot->lags.lag_half, next);
	pg_atomic_write_u64(&slot->lags.lag_since, now);
}

void
acemq_slot_note_lag(AcemqSlot *slot, int64 lag_us, TimestampTz now)
{
	int bucket = 0;
	pg_atomic_uint32 *count;

	if (now - (TimestampTz) pg_atomic_read_u64(&slot->lags.lag_since) >= HALF_LENGTH)
		turn_halves(slot, now);
	if (lag_us > FIRST_BUCKET_US)
		bucket = Min((int) (4.0 * log2(lag_us / FIRST_BUCKET_US)), ACEMQ_LAG_BUCKETS - 1);

	count = &slot->lags.lag[pg_atomic_read_u32(&slot->lags.lag_half)][bucket];
	pg_atomic_write_u32(count, pg_atomic_read_u32(count) + 1);
}

double
acemq_slot_lag_quantile(AcemqSlot *slot, double q)
{
	uint64 counts[ACEMQ_LAG_BUCKETS];
	uint64 total = 0;
	double below = 0;

	for (int i = 0; i < ACEMQ_LAG_BUCKETS; i++)
	{
		counts[i] = (uint64) pg_atomic_read_u32(&slot->lags.lag[0][i]) + pg_atomic_read_u32(&slot->lags.lag[1][i]);
		total += counts[i];
	}
	if (total == 0)
		return -1;

	for (int i = 0; i < ACEMQ_LAG_BUCKETS; i++)
	{
		if (counts[i] > 0 && below + counts[i] >= q * total)
		{
			double share = (q * total - below) / counts[i];
			double start = bucket_start(i);

			return (start + share * (bucket_start(i + 1) - start)) / USECS_PER_SEC;
		}
		below += counts[i];
	}
	return bucket_start(ACEMQ_LAG_BUCKETS) / USECS_PER_SEC;
}
