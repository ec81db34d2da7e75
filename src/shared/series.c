/*
 * series.c
 *		Labelled event counters for acemq.metrics that any process can add to.
 */
#include "series.h"

#include "shmem.h"

#include "mb/pg_wchar.h"

void
series_reset(SeriesTable *table)
{
	SpinLockInit(&table->append_mutex);
	pg_atomic_init_u32(&table->used, 0);
	for (int i = 0; i < SERIES_MAX; i++)
	{
		pg_atomic_init_u64(&table->entries[i].events, 0);
		pg_atomic_init_u64(&table->entries[i].duration_us, 0);
	}
}

uint32
series_count(SeriesTable *table)
{
	uint32 used = pg_atomic_read_u32(&table->used);

	pg_read_barrier(); /* pairs with find_or_append() */
	return used;
}

/* Build a key that can be compared bytewise. */
static SeriesKey
make_key(SeriesKind kind, const char *label1, const char *label2, const char *outcome)
{
	const char *labels[] = {label1, label2};
	SeriesKey key = {.kind = kind};

	strlcpy(key.outcome, outcome, sizeof(key.outcome));
	for (int i = 0; i < lengthof(labels); i++)
		if (labels[i] != NULL)
			memcpy(key.labels[i], labels[i],
			       pg_mbcliplen(labels[i], (int) strlen(labels[i]), sizeof(key.labels[i]) - 1));
	return key;
}

/* NULL if the key is not among the first `limit` entries and they are all taken. */
static Series *
find_or_append(SeriesTable *table, const SeriesKey *key, uint32 limit)
{
	for (uint32 i = 0; i < limit; i++)
	{
		if (i >= series_count(table))
		{
			SpinLockAcquire(&table->append_mutex);
			if (i == pg_atomic_read_u32(&table->used))
			{
				table->entries[i].key = *key;
				pg_write_barrier();
				pg_atomic_write_u32(&table->used, i + 1);
			}
			SpinLockRelease(&table->append_mutex);
		}
		if (memcmp(&table->entries[i].key, key, sizeof(*key)) == 0)
			return &table->entries[i];
	}
	return NULL;
}

void
series_add(SeriesKind kind, const char *label1, const char *label2, const char *outcome, uint64 events,
           int64 duration_us)
{
	AcemqSlot *slot = acemq_my_slot();
	SeriesKey key = make_key(kind, label1, label2, outcome);
	Series *series;

	if (slot == NULL)
		return;
	series = find_or_append(&slot->series, &key, SERIES_LABELLED);
	if (series == NULL)
	{
		key = make_key(kind, "(other)", "(other)", outcome);
		series = find_or_append(&slot->series, &key, SERIES_MAX);
	}
	if (series == NULL)
		return;
	pg_atomic_fetch_add_u64(&series->events, (int64) events);
	pg_atomic_fetch_add_u64(&series->duration_us, Max(duration_us, 0));
}
