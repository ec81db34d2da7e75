/*
 * crashes.h
 *		A handler process's part in counting the crashes of a message.
 */
#ifndef ACEMQ_CRASHES_H
#define ACEMQ_CRASHES_H

#include "host/crash_counts.h"

/* Takes over SIGQUIT. */
extern void crashes_attach(Oid database, int position);
/* Name the message that is to blame if this process crashes now; 0 for none. */
extern void crashes_set_running(uint64 fingerprint);

#endif /* ACEMQ_CRASHES_H */
