/*
 * wait.h
 *		The only place where our processes sleep.
 *
 * May depend on: core/base/compat.h.
 */
#ifndef ACEMQ_WAIT_H
#define ACEMQ_WAIT_H

#include "base/acemq.h"

#include "datatype/timestamp.h"

typedef struct WaitSocket
{
	pgsocket fd;     /* PGINVALID_SOCKET: none */
	bool want_write; /* also wake up when it can be written to */
} WaitSocket;

#define WAIT_MAX_SOCKETS 4

/*
 * Sleep until the process's latch is set, one of the sockets can be read from
 * (with `want_write`, also written to), or that time
 * has come (0: none).
 * Resets the latch: what it stands for has to be looked at afterwards.  May
 * return early.  The process ends here when the postmaster has died.
 */
extern void wait_for_work(const WaitSocket *sockets, int count, TimestampTz until);

/*
 * To be asked in every turn: was the clock set by several seconds since the last
 * time?  -1: back, 1: forward, 0: no.  Deadlines are wall-clock time: after it was
 * set back they lie too far ahead.
 */
extern int wait_clock_was_set(void);

#endif /* ACEMQ_WAIT_H */
