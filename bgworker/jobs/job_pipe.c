/*
 * job_pipe.c
 *		The handler process's end of the pipe to the receiver, where batches are formed.
 */
#include "jobs/job.h"

#include "crashes.h"
#include "job_pipe.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/memutils.h"

/* The jobs that have been read from the queue.  Those before `next` are answered. */
typedef struct Held
{
	MemoryContext memory;
	Job *jobs;
	int count;
	int next;
	Size bytes;
} Held;

static Held held;
static JobPipe *shared = NULL;
static shm_mq_handle *queue = NULL;
static uint32 answered = 0;
static uint32 announced = 0; /* `answered` when the receiver was last woken */
static emit_log_hook_type next_log_hook = NULL;

/* Leave the reason for this process's end where the receiver finds it. */
static void
record_fatal(ErrorData *error)
{
	if (error->elevel == FATAL && error->message != NULL && !proc_exit_inprogress)
		strlcpy(shared->fatal, error->message,
		        pg_mbcliplen(error->message, (int) strlen(error->message), sizeof(shared->fatal) - 1) + 1);
	if (next_log_hook != NULL)
		next_log_hook(error);
}

void
job_attach(Datum main_arg, Oid *database, Oid *role)
{
	MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);
	dsm_segment *segment = dsm_attach(DatumGetUInt32(main_arg));

	/* The receiver may have gone while this process was starting. */
	shared = segment != NULL ? dsm_segment_address(segment) : NULL;
	if (shared == NULL || shared->magic != JOB_PIPE_MAGIC)
		proc_exit(0);
	dsm_pin_mapping(segment);
	shm_mq_set_receiver(JOB_PIPE_QUEUE(shared), MyProc);
	queue = shm_mq_attach(JOB_PIPE_QUEUE(shared), segment, NULL);

	held.memory = AllocSetContextCreate(TopMemoryContext, "acemq held jobs", ALLOCSET_DEFAULT_SIZES);

	next_log_hook = emit_log_hook;
	emit_log_hook = record_fatal;
	crashes_attach(shared->database, shared->position);
	*database = shared->database;
	*role = shared->role;
	MemoryContextSwitchTo(caller);
}

bool
job_is_waiting(void)
{
	return pg_atomic_read_u32(&shared->assigned) != answered;
}

/* Wait for a job, which points into the queue.  False if the receiver has detached. */
static bool
receive(Job *job)
{
	shm_mq_result result;
	Size size;
	void *data;

	HOLD_CANCEL_INTERRUPTS();
	result = shm_mq_receive(queue, &size, &data, false);
	CHECK_FOR_INTERRUPTS();
	QueryCancelPending = false;
	RESUME_CANCEL_INTERRUPTS();
	if (result == SHM_MQ_SUCCESS)
		job_unpack(job, data, (const char *) data + sizeof(JobHeader));
	return result == SHM_MQ_SUCCESS;
}

/* ---- forming batches ---- */

/* The bytes that follow a job's header. */
static Size
content_size(const Job *job)
{
	return (Size) (job->body - job->exchange.data) + job->header.body_len;
}

/* Append a copy of a job, because the next read from the queue may overwrite the original. */
static void
hold_copy(const Job *job)
{
	Size size = content_size(job);

	job_unpack(&held.jobs[held.count++], &job->header,
	           memcpy(MemoryContextAlloc(held.memory, size), job->exchange.data, size));
	held.bytes += size;
}

/* Wait for a job, and read as many of those behind it as can form a batch.  False if the receiver has detached. */
static bool
hold_jobs(void)
{
	static Job job;
	int count;

	MemoryContextReset(held.memory);
	held = (Held){.memory = held.memory, .jobs = &job};
	if (!receive(&job))
		return false;
	count = Min(job.header.batch_limit, (int) (pg_atomic_read_u32(&shared->assigned) - answered));
	if (count <= 1)
	{
		held.count = 1;
		return true;
	}

	held.jobs = MemoryContextAlloc(held.memory, count * sizeof(Job));
	hold_copy(&job);
	while (held.count < count && held.bytes < JOB_BATCH_BYTES)
	{
		if (!receive(&job))
			return false;
		hold_copy(&job);
	}
	return true;
}

/* How many of the held jobs may run together, from the next one on. */
static int
batch_length(void)
{
	const Job *jobs = &held.jobs[held.next];
	int limit = held.count - held.next;
	int count = 0;

	for (; count < limit && count < jobs[count].header.batch_limit; count++)
		limit = Min(limit, jobs[count].header.batch_limit);
	return count;
}

/* Announce a batch, then check for a recall.  process_reclaim() does the reverse, so one side sees the other. */
static bool
may_start(int count)
{
	(void) pg_atomic_exchange_u32(&shared->started, answered + count); /* a full barrier */
	return pg_atomic_read_u32(&shared->recalled) == 0;
}

int
job_next(const Job **jobs)
{
	int count;

	shared->connected = true;
	for (;;)
	{
		if (held.next == held.count && !hold_jobs())
			return 0;
		count = batch_length();
		if (may_start(count))
			break;
		job_return_held();
	}
	*jobs = &held.jobs[held.next];
	crashes_set_running(count == 1 ? (*jobs)->header.fingerprint
	                               : crashes_batch_fingerprint(&(*jobs)->header.consumer));
	return count;
}

void
job_split(int index, int limit)
{
	held.jobs[held.next + index].header.batch_limit = limit;
}

/* ---- answering ---- */

/* An unread report is replaced, but its count is kept. */
void
job_absorb(const JobResult *report)
{
	int unread;

	SpinLockAcquire(&shared->error_mutex);
	unread = shared->report.absorbed;
	shared->report = *report;
	shared->report.absorbed += unread;
	SpinLockRelease(&shared->error_mutex);
}

void
job_answer(const JobResult *result)
{
	PipeResult *place = &shared->results[answered++ % JOB_PIPE_DEPTH];

	held.next++;
	memcpy(place->fields, result, sizeof(place->fields));
	place->has_error = result->error[0] != '\0';
	if (place->has_error)
	{
		SpinLockAcquire(&shared->error_mutex);
		memcpy(shared->error, result->error, sizeof(shared->error));
		SpinLockRelease(&shared->error_mutex);
	}

	/* The jobs behind one that is not done must not overtake it.  Those behind the others are out of date. */
	if (result->status != JOB_DONE || result->nears_stop || result->used_skip)
		pg_atomic_write_u32(&shared->recalled, 1);
}

void
job_publish(void)
{
	crashes_set_running(0);
	pg_atomic_write_u32(&shared->started, answered);
	(void) pg_atomic_exchange_u32(&shared->answered, answered); /* a full barrier */

	if (!job_is_waiting() || answered - announced >= pg_atomic_read_u32(&shared->wake_every))
	{
		announced = answered;
		SetLatch(shared->receiver_latch);
	}
}

void
job_return_held(void)
{
	JobResult not_run = {.status = JOB_NOT_RUN};

	while (held.next < held.count)
	{
		not_run.batch_limit = held.jobs[held.next].header.batch_limit;
		job_answer(&not_run);
	}
	job_publish();
}
