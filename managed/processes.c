/*
 * processes.c
 *		acemq-relay's side of handler_process.h.
 *
 * A process is either a connection that calls SQL handlers, or a caller of endpoints.
 */
#include "processes.h"

#include "db/database.h"
#include "endpoint/endpoint_caller.h"
#include "endpoint/endpoint_http.h"
#include "endpoint/endpoint_store.h"
#include "handler/catalog_checks.h"
#include "handler/handlers.h"

/* One of the two is NULL. */
struct HandlerProcess
{
	Handler *handler;
	Caller *caller;
};

/* ---- all processes ---- */

void
processes_poll(struct pollfd *sockets, int count, int timeout_ms)
{
	count += handlers_sockets(sockets + count);
	sockets[count++] = store_socket();
	http_poll(sockets, count, timeout_ms);
}

bool
processes_step(void)
{
	return callers_step();
}

/* The connections of other programs are the server's business. */
void
processes_set_waiting(bool waiting, TimestampTz now)
{
}

bool
processes_must_yield(TimestampTz now)
{
	return false;
}

const char *
processes_obstacle(void)
{
	return psprintf("could not open a connection for a handler: %s", database_connect_problem());
}

TimestampTz
processes_gather_until(const Delivery *delivery, TimestampTz now)
{
	return checks_gather_until(delivery->number, delivery_latest_number(), now);
}

/* ---- one process ---- */

HandlerProcess *
process_start(Oid role, int position)
{
	HandlerProcess started = {0};

	if (role == ENDPOINT_ROLE)
		started.caller = caller_start();
	else if ((started.handler = handler_start(position)) == NULL)
		return NULL;
	return memcpy(MemoryContextAlloc(TopMemoryContext, sizeof(started)), &started, sizeof(started));
}

void
process_free(HandlerProcess *process)
{
	if (process->caller != NULL)
		caller_free(process->caller);
	else
		handler_free(process->handler);
	pfree(process);
}

int
process_idle_timeout_ms(const HandlerProcess *process)
{
	return process->caller != NULL ? CALLER_IDLE_MS : handler_idle_timeout_ms(process->handler);
}

int
process_blocker(HandlerProcess *process)
{
	return process->caller != NULL ? -1 : handler_blocker(process->handler);
}

void
process_dismiss(HandlerProcess *process)
{
	if (process->caller != NULL)
		caller_dismiss(process->caller);
	else
		handler_dismiss(process->handler);
}

bool
process_has_ended(HandlerProcess *process)
{
	return process->caller != NULL ? caller_has_ended(process->caller) : handler_has_ended(process->handler);
}

int
process_load(const HandlerProcess *process)
{
	return process->caller != NULL ? caller_load(process->caller) : handler_load(process->handler);
}

bool
process_has_begun(const HandlerProcess *process)
{
	return process->caller != NULL ? caller_has_begun(process->caller) : handler_has_begun(process->handler);
}

int
process_unsent(const HandlerProcess *process)
{
	return process->caller != NULL ? caller_unsent(process->caller) : handler_unsent(process->handler);
}

bool
process_has_room(const HandlerProcess *process, int max_load, Size max_bytes)
{
	return process->caller != NULL ? caller_has_room(process->caller, max_load, max_bytes)
	                               : handler_has_room(process->handler, max_load, max_bytes);
}

void
process_assign(HandlerProcess *process, Delivery *delivery)
{
	if (process->caller != NULL)
		caller_assign(process->caller, delivery);
	else
		handler_assign(process->handler, delivery);
}

void
process_send(HandlerProcess *process, int wake_every)
{
	if (process->caller != NULL)
		caller_send(process->caller, wake_every);
	else
		handler_send(process->handler, wake_every);
}

void
process_recall(HandlerProcess *process)
{
	if (process->caller != NULL)
		caller_recall(process->caller);
	else
		handler_recall(process->handler);
}

Delivery *
process_reclaim(HandlerProcess *process)
{
	return process->caller != NULL ? caller_reclaim(process->caller) : handler_reclaim(process->handler);
}

const JobResult *
process_take_result(HandlerProcess *process, Delivery **delivery)
{
	return process->caller != NULL ? caller_take_result(process->caller, delivery)
	                               : handler_take_result(process->handler, delivery);
}
