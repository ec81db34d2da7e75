/*
 * crashes.h
 *		How often a message has ended its handler process, or the whole server.
 *
 * Messages are known by JobHeader.fingerprint.
 */
#ifndef ACEMQ_CRASHES_H
#define ACEMQ_CRASHES_H

#include "base/acemq.h"

#include "utils/uuid.h"

/* What stands for any batch of several messages of this consumer. */
extern uint64 crashes_batch_fingerprint(const pg_uuid_t *consumer);

/* ---- in the receiver ---- */

/* Before the first handler process starts: count what a crash of the server has left.  Later calls do nothing. */
extern void crashes_open(void);
extern int crashes_of(uint64 fingerprint);
extern void crashes_add(uint64 fingerprint);
extern void crashes_forget(uint64 fingerprint);

/* ---- in a handler process ---- */

/* Takes over SIGQUIT. */
extern void crashes_attach(Oid database, int position);
/* Name the message that is to blame if this process crashes now; 0 for none. */
extern void crashes_set_running(uint64 fingerprint);

#endif /* ACEMQ_CRASHES_H */
