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

static const ProcessMethods *const methods_of_kind[] = {
    [PROCESS_HANDLER] = &handler_methods,
    [PROCESS_CALLER] = &caller_methods,
};

struct HandlerProcess
{
	const ProcessMethods *methods;
	void *self;
};

/* ---- all processes ---- */

void
processes_poll(struct pollfd *sockets, int count, int timeout_ms)
{
	count += handlers_sockets(sockets + count);
	count += store_sockets(sockets + count, &timeout_ms);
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
process_start(ProcessKind kind, Oid role, int position)
{
	const ProcessMethods *methods = methods_of_kind[kind];
	void *self = methods->start(position);
	HandlerProcess *process;

	if (self == NULL)
		return NULL;
	process = MemoryContextAlloc(TopMemoryContext, sizeof(HandlerProcess));
	*process = (HandlerProcess){methods, self};
	return process;
}

void
process_dismiss(HandlerProcess *process)
{
	process->methods->dismiss(process->self);
}

bool
process_has_ended(HandlerProcess *process)
{
	return process->methods->has_ended(process->self);
}

void
process_free(HandlerProcess *process)
{
	process->methods->free(process->self);
	pfree(process);
}

int
process_idle_timeout_ms(const HandlerProcess *process)
{
	return process->methods->idle_timeout_ms(process->self);
}

int
process_load(const HandlerProcess *process)
{
	return process->methods->load(process->self);
}

bool
process_has_begun(const HandlerProcess *process)
{
	return process->methods->has_begun(process->self);
}

int
process_blocker(HandlerProcess *process)
{
	return process->methods->blocker(process->self);
}

int
process_unsent(const HandlerProcess *process)
{
	return process->methods->unsent(process->self);
}

bool
process_has_room(const HandlerProcess *process, int max_load, Size max_bytes)
{
	return process->methods->has_room(process->self, max_load, max_bytes);
}

void
process_assign(HandlerProcess *process, Delivery *delivery)
{
	process->methods->assign(process->self, delivery);
}

void
process_send(HandlerProcess *process, int wake_every)
{
	process->methods->send(process->self, wake_every);
}

void
process_recall(HandlerProcess *process)
{
	process->methods->recall(process->self);
}

Delivery *
process_reclaim(HandlerProcess *process)
{
	return process->methods->reclaim(process->self);
}

const JobResult *
process_take_result(HandlerProcess *process, Delivery **delivery)
{
	return process->methods->take_result(process->self, delivery);
}
