/*
 * move_store.h
 *		What move.c needs from the database.
 */
#ifndef ACEMQ_MOVE_STORE_H
#define ACEMQ_MOVE_STORE_H

#include "definitions.h"

/* The result of acemq._consumer_move(); false if the database has failed. */
extern bool move_store_advance(const ConsumerSpec *definition, bool finish);

#endif /* ACEMQ_MOVE_STORE_H */
