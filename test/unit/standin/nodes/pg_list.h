/*
 * nodes/pg_list.h (stand-in)
 */
#ifndef ACEMQ_STANDIN_PG_LIST_H
#define ACEMQ_STANDIN_PG_LIST_H

#include "postgres.h"

/* Without spare room, so that AddressSanitizer sees an index beyond the end. */
typedef struct List
{
	int length;
	void *items[];
} List;

#define NIL               ((List *) NULL)
#define list_length(list) ((list) != NIL ? (list)->length : 0)
#define list_nth(list, n) (assert((n) >= 0), (list)->items[n])

static inline List *
lappend(List *list, void *item)
{
	int length = list_length(list) + 1;
	Size size = sizeof(List) + length * sizeof(void *);

	list = list == NIL ? palloc(size) : repalloc(list, size);
	list->length = length;
	list->items[length - 1] = item;
	return list;
}

#endif /* ACEMQ_STANDIN_PG_LIST_H */
