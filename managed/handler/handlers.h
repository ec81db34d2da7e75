/*
 * handlers.h
 *		The connections on which SQL handlers run.
 */
#ifndef ACEMQ_HANDLERS_H
#define ACEMQ_HANDLERS_H

#include "host/handler_process.h"

#include <poll.h>

typedef struct Handler Handler;

/* Each of these is what host/handler_process.h describes as process_*(). */
extern Handler *handler_start(int position);
extern void handler_dismiss(Handler *process);
extern bool handler_has_ended(Handler *process);
extern void handler_free(Handler *process);
extern int handler_idle_timeout_ms(const Handler *process);
extern int handler_load(const Handler *process);
extern bool handler_has_begun(const Handler *process);
extern int handler_blocker(Handler *process);
extern int handler_unsent(const Handler *process);
extern bool handler_has_room(const Handler *process, int max_load, Size max_bytes);
extern void handler_assign(Handler *process, Delivery *delivery);
extern void handler_send(Handler *process, int wake_every);
extern void handler_recall(Handler *process);
extern Delivery *handler_reclaim(Handler *process);
extern const JobResult *handler_take_result(Handler *process, Delivery **delivery);

/* Fill in at most ACEMQ_MAX_HANDLERS sockets to wait for; returns their number. */
extern int handlers_sockets(struct pollfd *sockets);

#endif /* ACEMQ_HANDLERS_H */
