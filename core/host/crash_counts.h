/*
 * crash_counts.h
 *		How often a message has ended its handler process, or the whole server.
 *
 * Messages are known by JobHeader.fingerprint.
 *
 * Implemented by bgworker/jobs/crashes.c for the extension,
 * and by managed/handler/crash_counts.c for acemq-relay.
 */
#ifndef ACEMQ_CRASH_COUNTS_H
#define ACEMQ_CRASH_COUNTS_H

#include "base/acemq.h"

#include "utils/uuid.h"

/* What stands for any batch of several messages of this consumer. */
extern uint64 crashes_batch_fingerprint(const pg_uuid_t *consumer);

/* Before the first handler process starts: count what a crash of the server has left.  Later calls do nothing. */
extern void crashes_open(void);
extern int crashes_of(uint64 fingerprint);
extern void crashes_add(uint64 fingerprint);
extern void crashes_forget(uint64 fingerprint);

#endif /* ACEMQ_CRASH_COUNTS_H */
