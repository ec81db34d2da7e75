/*
 * counters.c
 *		The counters behind acemq.metrics: labelled events, and the relay's destinations.
 */
#include "shmem.h"

#include "base/text.h"

#include "common/hashfn.h"
#include "mb/pg_wchar.h"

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
	if (kind == SERIES_REQUEST)
		pg_atomic_fetch_add_u64(&series->buckets[duration_bucket(duration_us)], 1);
}

/*
 * Counters by exchange and routing key, for acemq.metrics.
 *
 * Names come from applications, and some put an id into the routing key: the
 * table has an end, and what comes after it is counted together.  The worker
 * is the only writer; a reader looks at the first `ntargets` entries, whose
 * names do not change any more.
 */

StaticAssertDecl((ACEMQ_TARGET_INDEX & (ACEMQ_TARGET_INDEX - 1)) == 0 && ACEMQ_TARGET_INDEX > 2 * ACEMQ_TARGETS,
                 "the index has free places, so that a search ends");

/*
 * A name of a row put in past the function may be longer than the protocol
 * allows, and no UTF-8.  As it is shown, then, in the caller's buffer: two that
 * look the same are one, or a reader would see one metric twice.
 */
static const char *
shown_name(const char *name, int *len, char *buffer)
{
	*len = strlen(name);
	if (*len < ACEMQ_TARGET_NAME && pg_verify_mbstr(PG_UTF8, name, *len, true))
		return name;
	text_clean(buffer, ACEMQ_TARGET_NAME, name, *len);
	*len = strlen(buffer);
	return buffer;
}

static bool
is_name(const char *kept, const char *name, int len)
{
	return memcmp(kept, name, len) == 0 && kept[len] == '\0';
}

static void
set_name(char *kept, const char *name, int len)
{
	memcpy(kept, name, len);
	kept[len] = '\0';
}

static AcemqTarget *
target_of(AcemqSlot *slot, const char *exchange, const char *routing_key)
{
	char exchange_buffer[ACEMQ_TARGET_NAME];
	char key_buffer[ACEMQ_TARGET_NAME];
	int exchange_len;
	int key_len;
	uint32 count = pg_atomic_read_u32(&slot->by_target.ntargets);
	uint64 hash;
	uint32 place;
	AcemqTarget *target;

	exchange = shown_name(exchange, &exchange_len, exchange_buffer);
	routing_key = shown_name(routing_key, &key_len, key_buffer);
	hash = hash_bytes_extended((const unsigned char *) routing_key, key_len,
	                           hash_bytes_extended((const unsigned char *) exchange, exchange_len, 0));
	place = hash % ACEMQ_TARGET_INDEX;
	for (; slot->by_target.target_index[place] != 0; place = (place + 1) % ACEMQ_TARGET_INDEX)
	{
		target = &slot->by_target.targets[slot->by_target.target_index[place] - 1];
		if (target->hash == hash && is_name(target->exchange, exchange, exchange_len) &&
		    is_name(target->routing_key, routing_key, key_len))
			return target;
	}
	if (count == ACEMQ_TARGETS)
		return &slot->by_target.targets[ACEMQ_TARGET_OTHER];

	target = &slot->by_target.targets[count];
	target->hash = hash;
	set_name(target->exchange, exchange, exchange_len);
	set_name(target->routing_key, routing_key, key_len);
	pg_write_barrier(); /* names before the number that shows them */
	pg_atomic_write_u32(&slot->by_target.ntargets, count + 1);
	slot->by_target.target_index[place] = count + 1;
	return target;
}

void
acemq_slot_note_published(AcemqSlot *slot, const char *exchange, const char *routing_key, int64 lag_us,
                          int64 publish_us)
{
	AcemqTarget *target = target_of(slot, exchange, routing_key);

	pg_atomic_write_u64(&target->published, pg_atomic_read_u64(&target->published) + 1);
	pg_atomic_write_u64(&target->lag_us, pg_atomic_read_u64(&target->lag_us) + Max(lag_us, 0));
	pg_atomic_write_u64(&target->publish_us, pg_atomic_read_u64(&target->publish_us) + publish_us);
}

void
acemq_slot_note_failed(AcemqSlot *slot, const char *exchange, const char *routing_key)
{
	AcemqTarget *target = target_of(slot, exchange, routing_key);

	pg_atomic_write_u64(&target->failed, pg_atomic_read_u64(&target->failed) + 1);
}

const char *const publish_failure_names[] = {
    [PUBLISH_UNROUTABLE] = "unroutable", [PUBLISH_REFUSED] = "refused", [PUBLISH_FAILED] = "failed"};

void
acemq_slot_note_unconfirmed(AcemqSlot *slot, const char *exchange, const char *routing_key, PublishFailure failure,
                            int64 publish_us)
{
	AcemqTarget *target = target_of(slot, exchange, routing_key);

	pg_atomic_fetch_add_u64(&target->unconfirmed[failure], 1);
	pg_atomic_fetch_add_u64(&target->unconfirmed_us[failure], publish_us);
}
