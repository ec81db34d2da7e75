/*
 * processes.h
 *		What the event loop needs of the processes that call handlers and endpoints.
 */
#ifndef ACEMQ_PROCESSES_H
#define ACEMQ_PROCESSES_H

#include "base/acemq.h"

#include <poll.h>

#include "endpoint/endpoint_store.h"

/* The database connections of SQL handlers and of endpoints. */
#define PROCESS_SOCKETS (ACEMQ_MAX_HANDLERS + STORE_SOCKETS)

/* As poll(), but it also waits for the processes.  `sockets` must have room for PROCESS_SOCKETS more. */
extern void processes_poll(struct pollfd *sockets, int count, int timeout_ms);

/* After each step of the receiver.  True if there is more to do at once. */
extern bool processes_step(void);

#endif /* ACEMQ_PROCESSES_H */
