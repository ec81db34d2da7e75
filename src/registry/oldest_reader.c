/*
 * oldest_reader.c
 *		A session's copy of acemq.validator_detail.oldest_reader, so that a message needs no query.
 *
 * Only a version that an earlier one cannot read has a value: see sql/common/registry/schema_readers.sql.
 */
#include "oldest_reader.h"

#include "db/as_owner.h"
#include "db/our_table.h"
#include "db/saved_plan.h"
#include "validator.h"
#include "wire/envelope.h"

#include "access/table.h"
#include "utils/memutils.h"

typedef struct Entry
{
	char *subject;
	int32 version;
	Jsonb *header;
} Entry;

static struct
{
	MemoryContext context;
	Entry *entries; /* sorted by compare() */
	uint64 count;
	uint64 changes_seen;
} cache;

static int
compare(const void *left, const void *right)
{
	const Entry *a = left;
	const Entry *b = right;

	if (a->version != b->version)
		return a->version < b->version ? -1 : 1;
	return strcmp(a->subject, b->subject);
}

static void
read_entries(void)
{
	static SavedPlan select = {"SELECT subject::text, version::int8,"
	                           " jsonb_build_object('" HEADER_OLDEST_READER "', oldest_reader::int4)"
	                           " FROM acemq.validator_detail WHERE oldest_reader IS NOT NULL"};
	Relation table = our_table_open("validator_detail", AccessShareLock);
	AsOwner save;
	bool isnull;

	as_owner_begin_of(&save, table);
	table_close(table, NoLock);
	SPI_connect();
	saved_plan_run_fresh(&select, NULL, NULL, true);
	MemoryContextSwitchTo(cache.context); /* SPI_finish() switches back */
	cache.entries = palloc(SPI_processed * sizeof(Entry));
	for (uint64 row = 0; row < SPI_processed; row++)
		cache.entries[row] =
		    (Entry){spi_text(row, 1), (int32) spi_int64(row, 2), DatumGetJsonbPCopy(spi_value(row, 3, &isnull))};
	cache.count = SPI_processed;
	SPI_finish();
	as_owner_end(&save);
	qsort(cache.entries, cache.count, sizeof(Entry), compare);
}

static void
refresh_cache(void)
{
	uint64 changes = validator_changes();

	if (cache.changes_seen == changes)
		return;
	if (cache.context == NULL)
		cache.context = AllocSetContextCreate(CacheMemoryContext, "acemq oldest readers", ALLOCSET_SMALL_SIZES);
	cache.count = 0;
	MemoryContextReset(cache.context);
	read_entries();
	cache.changes_seen = changes;
}

Jsonb *
oldest_reader_header(const char *subject, int32 version)
{
	Entry key = {unconstify(char *, subject), version};
	const Entry *found;

	refresh_cache();
	found = cache.count > 0 ? bsearch(&key, cache.entries, cache.count, sizeof(Entry), compare) : NULL;
	return found != NULL ? DatumGetJsonbPCopy(JsonbPGetDatum(found->header)) : NULL;
}
