/*
 * handlers.h
 *		What the event loop needs of the connections on which handlers run.
 */
#ifndef ACEMQ_HANDLERS_H
#define ACEMQ_HANDLERS_H

#include <poll.h>

/* Fill in at most ACEMQ_MAX_HANDLERS sockets to wait for; returns their number. */
extern int handlers_sockets(struct pollfd *sockets);

#endif /* ACEMQ_HANDLERS_H */
