/*
 * outbox_watch.h
 *		How an idle sender learns of new messages.
 */
#ifndef ACEMQ_OUTBOX_WATCH_H
#define ACEMQ_OUTBOX_WATCH_H

#include "base/runtime.h"

extern void outbox_watch_init(int poll_ms, bool wants_hints);

/* Find out whether a claim is worth its cost.  False: the call has failed. */
[[nodiscard]] extern bool outbox_watch_poll(const char *bookmark, bool *has_work);

/* The socket on which a hint is expected, or PGINVALID_SOCKET. */
extern pgsocket outbox_watch_socket(void);
/* If that hint has come, make the next claim due.  Any call to the database may have read it from the socket. */
extern void outbox_watch_step(void);

#endif /* ACEMQ_OUTBOX_WATCH_H */
