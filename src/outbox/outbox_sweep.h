/*
 * outbox_sweep.h
 *		For other functions that wait for the worker.
 */
#ifndef ACEMQ_OUTBOX_SWEEP_H
#define ACEMQ_OUTBOX_SWEEP_H

#include "base/acemq.h"

#include "datatype/timestamp.h"

/* Raise AQ003 if this database does not relay.  A worker gets a few seconds from `began` to start or follow a change. */
extern void outbox_require_relay(TimestampTz began, TimestampTz deadline);

#endif /* ACEMQ_OUTBOX_SWEEP_H */
