/*
 * move_store.h
 *		What move.c needs from the database.
 *
 * Implemented by bgworker/receiver/move_store.c for the extension,
 * and by managed/consumer/consumer_store.c for acemq-relay.
 */
#ifndef ACEMQ_MOVE_STORE_H
#define ACEMQ_MOVE_STORE_H

#include "definitions.h"

/* The result of acemq._consumer_move(); false if the database has failed. */
[[nodiscard]] extern bool move_store_advance(const ConsumerSpec *definition, bool finish);

#endif /* ACEMQ_MOVE_STORE_H */
