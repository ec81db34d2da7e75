/*
 * ids.c
 *		Ids of rows of the outbox, many at once.
 *
 * May depend on: acemq.h.
 */
#include "ids.h"

#include "catalog/pg_type.h"
#include "utils/array.h"

static int
compare(const void *a, const void *b)
{
	int64 x = *(const int64 *) a;
	int64 y = *(const int64 *) b;

	return (x > y) - (x < y);
}

void
ids_sort(int64 *ids, int64 count)
{
	qsort(ids, count, sizeof(int64), compare);
}

const int64 *
ids_find(const int64 *ids, int64 count, int64 id)
{
	return count > 0 ? bsearch(&id, ids, count, sizeof(int64), compare) : NULL;
}

Datum
ids_array(const int64 *ids, int count)
{
	Datum *elements = palloc(sizeof(Datum) * Max(count, 1));
	ArrayType *array;

	for (int i = 0; i < count; i++)
		elements[i] = Int64GetDatum(ids[i]);
	array = construct_array(elements, count, INT8OID, sizeof(int64), FLOAT8PASSBYVAL, TYPALIGN_DOUBLE);
	pfree(elements);
	return PointerGetDatum(array);
}
