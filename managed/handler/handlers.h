/*
 * handlers.h
 *		The connections on which SQL handlers run.
 */
#ifndef ACEMQ_HANDLERS_H
#define ACEMQ_HANDLERS_H

#include "consumer/process_methods.h"

#include <poll.h>

extern const ProcessMethods handler_methods;

/* Fill in at most ACEMQ_MAX_HANDLERS sockets to wait for; returns their number. */
extern int handlers_sockets(struct pollfd *sockets);

#endif /* ACEMQ_HANDLERS_H */
