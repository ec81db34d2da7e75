/*
 * readers.h
 *		Shared memory as jsonb, for status, metrics and doctor().  See sql/extension/relay/status.sql.
 */
#ifndef ACEMQ_READERS_H
#define ACEMQ_READERS_H

#include "base/acemq.h"

extern Datum read_relay(void);

#endif /* ACEMQ_READERS_H */
