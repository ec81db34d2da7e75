/*
 * handler_process.c
 *		The receiver's end of the pipe to a handler process.
 */
#include "host/handler_process.h"

#include "jobs/job_pipe.h"
#include "process/slots.h"

#include "miscadmin.h"
#include "postmaster/bgworker.h"
#include "postmaster/interrupt.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/array.h"
#include "utils/fmgrprotos.h"
#include "utils/memutils.h"

/* In a deadlock, the chain of processes that wait for each other has no end. */
#define MAX_LOCK_CHAIN 16

struct HandlerProcess
{
	BackgroundWorkerHandle *handle;
	dsm_segment *segment;
	JobPipe *pipe;
	shm_mq_handle *queue; /* NULL once dismissed */
	bool ended;

	/* Counts of jobs, which wrap around: taken <= reclaimed, and taken <= sent <= assigned. */
	uint32 taken;
	uint32 sent;
	uint32 assigned;
	uint32 idle_at;                 /* `taken` when the load was last 0 */
	uint32 reclaimed;               /* no job before this one can be reclaimed */
	Size bytes;                     /* of the load */
	Delivery *jobs[JOB_PIPE_DEPTH]; /* NULL: reclaimed */
};

StaticAssertDecl(PROCESS_WAIT_RENEW_MS <= SLOT_QUEUE_RENEW_MS, "a waiting pool would lose its place");

static HandlerProcess *by_position[ACEMQ_MAX_HANDLERS];

void
processes_set_waiting(bool waiting, TimestampTz now)
{
	slot_queue_set(waiting, now);
}

bool
processes_must_yield(TimestampTz now)
{
	return slot_queue_must_yield(now);
}

/* A job costs a handler process no more if it comes alone. */
TimestampTz
processes_gather_until(const Delivery *delivery, TimestampTz now)
{
	return 0;
}

int
process_idle_timeout_ms(const HandlerProcess *process)
{
	return PROCESS_IDLE_MS;
}

const char *
processes_obstacle(void)
{
	return "no background worker is free for a handler process; increase max_worker_processes";
}

/* No handler may outlive the worker, which may be making room for DROP DATABASE. */
static void
dismiss_all(int code, Datum arg)
{
	for (int i = 0; i < ACEMQ_MAX_HANDLERS; i++)
		if (by_position[i] != NULL)
			process_dismiss(by_position[i]);
}

/* Lay out a new segment. */
static void
create_pipe(HandlerProcess *process, Oid role, int position)
{
	JobPipe *pipe = dsm_segment_address(process->segment);
	shm_mq *queue = shm_mq_create(JOB_PIPE_QUEUE(pipe), JOB_PIPE_BYTES);

	memset(pipe, 0, offsetof(JobPipe, results));
	pipe->magic = JOB_PIPE_MAGIC;
	pipe->database = MyDatabaseId;
	pipe->role = role;
	pipe->position = position;
	pipe->receiver_latch = MyLatch;
	pg_atomic_init_u32(&pipe->assigned, 0);
	pg_atomic_init_u32(&pipe->wake_every, 1);
	pg_atomic_init_u32(&pipe->recalled, 0);
	pg_atomic_init_u32(&pipe->started, 0);
	pg_atomic_init_u32(&pipe->answered, 0);
	SpinLockInit(&pipe->error_mutex);

	shm_mq_set_sender(queue, MyProc);
	process->pipe = pipe;
	process->queue = shm_mq_attach(queue, process->segment, NULL);
}

/* Ask the postmaster for the process. */
static bool
register_process(HandlerProcess *process)
{
	BackgroundWorker worker = {.bgw_name = "acemq handler",
	                           .bgw_type = "acemq handler",
	                           .bgw_flags = BGWORKER_SHMEM_ACCESS | BGWORKER_BACKEND_DATABASE_CONNECTION,
	                           .bgw_start_time = BgWorkerStart_RecoveryFinished,
	                           .bgw_restart_time = BGW_NEVER_RESTART,
	                           .bgw_library_name = "acemq",
	                           .bgw_function_name = "acemq_handler_main",
	                           .bgw_main_arg = UInt32GetDatum(dsm_segment_handle(process->segment)),
	                           .bgw_notify_pid = MyProcPid};

	return RegisterDynamicBackgroundWorker(&worker, &process->handle);
}

HandlerProcess *
process_start(ProcessKind kind, Oid role, int position)
{
	static bool has_exit_hook = false;
	dsm_segment *segment = dsm_create(JOB_PIPE_SIZE, DSM_CREATE_NULL_IF_MAXSEGMENTS);
	HandlerProcess *process;
	MemoryContext caller;

	if (segment == NULL)
		return NULL;
	dsm_pin_mapping(segment);
	if (!has_exit_hook)
		before_shmem_exit(dismiss_all, (Datum) 0);
	has_exit_hook = true;

	caller = MemoryContextSwitchTo(TopMemoryContext);
	process = by_position[position] = palloc0(sizeof(HandlerProcess));
	process->segment = segment;
	create_pipe(process, role, position);
	if (!register_process(process))
	{
		process_free(process);
		process = NULL;
	}
	MemoryContextSwitchTo(caller);
	return process;
}

/* An idle process exits when the queue is detached, without the FATAL that a signal puts in the log. */
void
process_dismiss(HandlerProcess *process)
{
	if (process->queue == NULL)
		return;
	process_recall(process);
	if (pg_atomic_read_u32(&process->pipe->answered) != process->assigned)
		TerminateBackgroundWorker(process->handle);
	shm_mq_detach(process->queue);
	process->queue = NULL;
}

bool
process_has_ended(HandlerProcess *process)
{
	pid_t pid;

	if (ShutdownRequestPending && pg_atomic_read_u32(&process->pipe->answered) != process->assigned)
		TerminateBackgroundWorker(process->handle);
	if (!process->ended)
		process->ended = GetBackgroundWorkerPid(process->handle, &pid) == BGWH_STOPPED;
	return process->ended;
}

void
process_free(HandlerProcess *process)
{
	process_dismiss(process);
	by_position[process->pipe->position] = NULL;
	dsm_detach(process->segment);
	if (process->handle != NULL)
		pfree(process->handle);
	pfree(process);
}

int
process_load(const HandlerProcess *process)
{
	return (int) (process->assigned - process->taken);
}

bool
process_has_begun(const HandlerProcess *process)
{
	return pg_atomic_read_u32(&process->pipe->started) != process->idle_at;
}

int
process_blocker(HandlerProcess *process)
{
	int blocker = -1;
	pid_t pid;

	if (GetBackgroundWorkerPid(process->handle, &pid) != BGWH_STARTED)
		return -1;
	for (int i = 0; i < MAX_LOCK_CHAIN && pid != 0; i++)
	{
		ArrayType *pids = DatumGetArrayTypeP(DirectFunctionCall1(pg_blocking_pids, Int32GetDatum(pid)));

		if (ARR_NDIM(pids) == 0)
			break;
		blocker = pid = *(int32 *) ARR_DATA_PTR(pids);
	}
	return blocker;
}

int
process_unsent(const HandlerProcess *process)
{
	return (int) (process->assigned - process->sent);
}

bool
process_has_room(const HandlerProcess *process, int max_load, Size max_bytes)
{
	return process_load(process) < Min(max_load, JOB_PIPE_DEPTH) && process->bytes < max_bytes &&
	       pg_atomic_read_u32(&process->pipe->recalled) == 0;
}

void
process_assign(HandlerProcess *process, Delivery *delivery)
{
	process->jobs[process->assigned++ % JOB_PIPE_DEPTH] = delivery;
	process->bytes += delivery->size;
}

void
process_send(HandlerProcess *process, int wake_every)
{
	pg_atomic_write_u32(&process->pipe->wake_every, Min(wake_every, JOB_PIPE_DEPTH / 2));
	pg_atomic_write_u32(&process->pipe->assigned, process->assigned);
	for (; process->sent != process->assigned; process->sent++)
	{
		Delivery *delivery = process->jobs[process->sent % JOB_PIPE_DEPTH];
		shm_mq_iovec parts[] = {{(const char *) &delivery->job, sizeof(JobHeader)},
		                        {delivery_load(delivery), delivery->size}};
		bool is_last = process->sent + 1 == process->assigned;

		/* Our latch is set when there is room again, or when the process has ended. */
		if (shm_mq_sendv(process->queue, parts, lengthof(parts), true, is_last) != SHM_MQ_SUCCESS)
			break;
		delivery_unload(delivery);
	}
}

void
process_recall(HandlerProcess *process)
{
	if (process_load(process) > 0)
		pg_atomic_write_u32(&process->pipe->recalled, 1);
}

Delivery *
process_reclaim(HandlerProcess *process)
{
	Delivery **place;
	Delivery *delivery;
	uint32 started;

	process_recall(process);
	pg_memory_barrier();
	started = pg_atomic_read_u32(&process->pipe->started);
	if ((int32) (started - process->reclaimed) > 0)
		process->reclaimed = started;
	if ((int32) (process->sent - process->reclaimed) <= 0)
		return NULL;

	place = &process->jobs[process->reclaimed++ % JOB_PIPE_DEPTH];
	delivery = *place;
	*place = NULL;
	process->bytes -= delivery->size;
	return delivery;
}

/* The result that the process has written for its next job. */
static void
read_result(HandlerProcess *process, JobResult *result)
{
	JobPipe *pipe = process->pipe;
	const PipeResult *place = &pipe->results[process->taken % JOB_PIPE_DEPTH];

	memcpy(result, place->fields, sizeof(place->fields));
	result->error[0] = '\0';
	if (!place->has_error)
		return;
	SpinLockAcquire(&pipe->error_mutex);
	memcpy(result->error, pipe->error, sizeof(result->error));
	SpinLockRelease(&pipe->error_mutex);
}

/* The result of the next job of a process that has ended without answering it.  A batch counts as one crash. */
static void
result_after_end(HandlerProcess *process, JobResult *result)
{
	JobPipe *pipe = process->pipe;
	uint32 answered = pg_atomic_read_u32(&pipe->answered);
	int running = (int) (pg_atomic_read_u32(&pipe->started) - answered);
	int position = (int) (process->taken - answered);

	*result = (JobResult){.status = JOB_NOT_RUN};
	if (ShutdownRequestPending)
		return;
	if (!pipe->connected)
		result->status = JOB_CANNOT_WORK;
	else if (position == 0 && running > 0)
		result->status = JOB_CRASHED;
	if (position < running && running > 1)
		result->batch_limit = JOB_SPLIT_LIMIT(running);
	strlcpy(result->error, pipe->fatal[0] != '\0' ? pipe->fatal : "the handler process ended unexpectedly",
	        sizeof(result->error));
}

/* The unread report of absorbed errors, if there is one. */
static bool
take_report(JobPipe *pipe, JobResult *result)
{
	if (pipe->report.absorbed == 0)
		return false;
	SpinLockAcquire(&pipe->error_mutex);
	*result = pipe->report;
	pipe->report.absorbed = 0;
	SpinLockRelease(&pipe->error_mutex);
	return true;
}

const JobResult *
process_take_result(HandlerProcess *process, Delivery **delivery)
{
	bool answered = (int32) (pg_atomic_read_u32(&process->pipe->answered) - process->taken) > 0;
	static JobResult result;

	pg_memory_barrier(); /* pairs with job_publish() */
	*delivery = NULL;
	if (take_report(process->pipe, &result))
		return &result;
	if (process_load(process) == 0 || !(answered || process->ended))
		return NULL;
	if (answered)
		read_result(process, &result);
	else
		result_after_end(process, &result);

	process->reclaimed += process->reclaimed == process->taken;
	*delivery = process->jobs[process->taken++ % JOB_PIPE_DEPTH];
	if (*delivery != NULL)
		process->bytes -= (*delivery)->size;
	if (process_load(process) == 0)
	{
		process->idle_at = process->taken;
		pg_atomic_write_u32(&process->pipe->recalled, 0);
	}
	return &result;
}
