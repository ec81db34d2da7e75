/*
 * consumer_table.h
 *		Access to acemq.consumer.
 */
#ifndef ACEMQ_CONSUMER_TABLE_H
#define ACEMQ_CONSUMER_TABLE_H

#include "db/as_owner.h"

#include "utils/rel.h"

/* Open it with AccessShareLock.  Error unless a superuser owns it: its rows run functions as any role. */
extern Relation consumer_table_open(void);

/* Become that owner until as_owner_end(). */
extern void consumer_table_as_owner(AsOwner *save);

#endif /* ACEMQ_CONSUMER_TABLE_H */
