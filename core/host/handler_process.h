/*
 * handler_process.h
 *		One handler process, as the receiver sees it.  Nothing here waits for a handler.
 *
 * A process is a background worker, a libpq connection, or a caller of endpoints.
 *
 * Implemented by bgworker/receiver/handler_process.c for the extension,
 * and by managed/processes.c for acemq-relay.
 */
#ifndef ACEMQ_HANDLER_PROCESS_H
#define ACEMQ_HANDLER_PROCESS_H

#include "receiver/delivery.h"

typedef struct HandlerProcess HandlerProcess;

/* Say whether this database waits for its first process.  It keeps its place only if it says so at this interval. */
extern void processes_set_waiting(bool waiting, TimestampTz now);
#define PROCESS_WAIT_RENEW_MS 200
/* Does another database wait for the room that our processes take? */
extern bool processes_must_yield(TimestampTz now);
/* Why process_start() has failed, or must not be tried. */
extern const char *processes_obstacle(void);
/* Until when a delivery should wait for others, because they cost less together; 0: not at all. */
extern TimestampTz processes_gather_until(const Delivery *delivery, TimestampTz now);

typedef enum ProcessKind
{
	PROCESS_HANDLER, /* it calls SQL handlers, as one role */
	PROCESS_CALLER   /* it calls endpoints.  Only acemq-relay has these */
} ProcessKind;

/* NULL if there is no room for it.  It takes jobs at once. */
[[nodiscard]] extern HandlerProcess *process_start(ProcessKind kind, Oid role, int position);
/* Make it exit, cancelling the job that it is running.  Its results are lost. */
extern void process_dismiss(HandlerProcess *process);
/* Ask the postmaster whether it has exited. */
extern bool process_has_ended(HandlerProcess *process);
extern void process_free(HandlerProcess *process);

/* How long it is kept without work. */
extern int process_idle_timeout_ms(const HandlerProcess *process);
#define PROCESS_IDLE_MS 10000

/* Jobs whose results have not been taken. */
extern int process_load(const HandlerProcess *process);
/* Has it started a job since its load was last 0? */
extern bool process_has_begun(const HandlerProcess *process);
/* The process at the head of the chain of locks that it waits for; 0: a prepared transaction; -1: none. */
extern int process_blocker(HandlerProcess *process);

/* Jobs that were assigned to it and not yet sent. */
extern int process_unsent(const HandlerProcess *process);

extern bool process_has_room(const HandlerProcess *process, int max_load, Size max_bytes);
extern void process_assign(HandlerProcess *process, Delivery *delivery);
/* Send what was assigned, as far as it fits.  The process will wake us after `wake_every` results, or its last. */
extern void process_send(HandlerProcess *process, int wake_every);
/* Have it return the jobs that it has not started.  It has no room until they are all back. */
extern void process_recall(HandlerProcess *process);
/* Recall, and take one such job back without waiting for the running one; NULL if there is none. */
extern Delivery *process_reclaim(HandlerProcess *process);

/*
 * The next result, valid until the next call, or NULL.  Once process_has_ended()
 * was true, every job has one.  *delivery is NULL for a job that was reclaimed,
 * and for a report of absorbed errors.
 */
extern const JobResult *process_take_result(HandlerProcess *process, Delivery **delivery);

#endif /* ACEMQ_HANDLER_PROCESS_H */
