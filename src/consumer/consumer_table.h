/*
 * consumer_table.h
 *		Access to acemq.consumer.
 */
#ifndef ACEMQ_CONSUMER_TABLE_H
#define ACEMQ_CONSUMER_TABLE_H

#include "base/acemq.h"

#include "utils/rel.h"

/* Open it with AccessShareLock.  Error unless a superuser owns it: its rows run functions as any role. */
extern Relation consumer_table_open(void);

#endif /* ACEMQ_CONSUMER_TABLE_H */
