/*
 * competitors.h
 *		Other databases of this server that consume the same queues as this one.
 */
#ifndef ACEMQ_COMPETITORS_H
#define ACEMQ_COMPETITORS_H

#include "stats/consumer_stats.h"

#include "nodes/pg_list.h"

typedef struct Competitor
{
	char *database;
	char *queue; /* the first one that both consume */
} Competitor;

/* One Competitor for each such database.  Call it in a transaction. */
extern List *competitors_find(void);

#endif /* ACEMQ_COMPETITORS_H */
