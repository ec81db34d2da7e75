/*
 * job.c
 *		The handler process's end of the pipe to the receiver.
 */
#include "job.h"

#include "crashes.h"
#include "job_pipe.h"

#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/memutils.h"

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

/* Wait for the bytes of a job; NULL if the receiver has detached. */
static const char *
receive(void)
{
	shm_mq_result result;
	Size size;
	void *data;

	HOLD_CANCEL_INTERRUPTS();
	result = shm_mq_receive(queue, &size, &data, false);
	CHECK_FOR_INTERRUPTS();
	QueryCancelPending = false;
	RESUME_CANCEL_INTERRUPTS();
	return result == SHM_MQ_SUCCESS ? data : NULL;
}

void
job_unpack(Job *job, const JobHeader *header, const char *content)
{
	job->header = *header;
	job->exchange = content;
	job->routing_key = job->exchange + strlen(job->exchange) + 1;
	job->properties = job->routing_key + strlen(job->routing_key) + 1;
	job->body = job->properties + header->properties_len;
}

/* Announce the next job, then check for a recall.  process_reclaim() does the reverse, so one side sees the other. */
static bool
may_start(void)
{
	(void) pg_atomic_exchange_u32(&shared->started, answered + 1); /* a full barrier */
	return pg_atomic_read_u32(&shared->recalled) == 0;
}

bool
job_next(Job *job)
{
	static const JobResult not_run = {.status = JOB_NOT_RUN};
	const char *data;

	shared->connected = true;
	while ((data = receive()) != NULL && !may_start())
		job_finish(&not_run);
	if (data == NULL)
		return false;

	job_unpack(job, (const JobHeader *) data, data + sizeof(JobHeader));
	crashes_set_running(job->header.fingerprint);
	return true;
}

void
job_finish(const JobResult *result)
{
	crashes_set_running(0);
	memcpy(&shared->results[answered % JOB_PIPE_DEPTH], result, offsetof(JobResult, error) + strlen(result->error) + 1);

	/* The jobs behind one that is not done must not overtake it. */
	if (result->status != JOB_DONE)
		pg_atomic_write_u32(&shared->recalled, 1);
	answered = pg_atomic_add_fetch_u32(&shared->answered, 1); /* a full barrier */

	if (!job_is_waiting() || answered - announced >= pg_atomic_read_u32(&shared->wake_every))
	{
		announced = answered;
		SetLatch(shared->receiver_latch);
	}
}
