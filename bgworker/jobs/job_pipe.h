/*
 * job_pipe.h
 *		The dynamic shared memory between the receiver and one handler process.
 *
 * Jobs travel through a shm_mq: a JobHeader, the exchange, the routing key,
 * the properties and the body.  Results go into an array
 * instead, because a shm_mq cannot make a message visible without waking its
 * reader.  So the receiver wakes once for many results, and still finds every
 * one of them if the process dies.
 */
#ifndef ACEMQ_JOB_PIPE_H
#define ACEMQ_JOB_PIPE_H

#include "jobs/job.h"

#include "storage/latch.h"
#include "storage/shm_mq.h"
#include "storage/spin.h"

#define JOB_PIPE_MAGIC 0x61636a31
#define JOB_PIPE_DEPTH 16384 /* most jobs whose results are unread; a power of two, as the counters wrap around */

/* A JobResult without its error text, for which the pipe has only one place. */
typedef struct PipeResult
{
	char fields[offsetof(JobResult, error)];
	bool has_error;
} PipeResult;

typedef struct JobPipe
{
	/* Constant. */
	uint32 magic;
	Oid database;
	Oid role;
	int position; /* in the pool */
	Latch *receiver_latch;

	/* Written by the receiver. */
	pg_atomic_uint32 assigned;   /* jobs so far */
	pg_atomic_uint32 wake_every; /* results */

	/* Answer JOB_NOT_RUN.  Either side sets it; the receiver clears it when every job is answered. */
	pg_atomic_uint32 recalled;

	/* Written by the handler process. */
	pg_atomic_uint32 started; /* ahead of `answered` by the size of the running batch */
	pg_atomic_uint32 answered;
	bool connected;            /* this and the next are read only after the process has ended */
	char fatal[CONSUMER_TEXT]; /* the error that ended it */
	slock_t error_mutex;
	char error[CONSUMER_TEXT]; /* of the latest result that has one */
	JobResult report;          /* see job_absorb(); the receiver resets `absorbed` */
	PipeResult results[JOB_PIPE_DEPTH];
} JobPipe;

#define JOB_PIPE_SIZE        (MAXALIGN(sizeof(JobPipe)) + JOB_PIPE_BYTES)
#define JOB_PIPE_QUEUE(pipe) ((shm_mq *) ((char *) (pipe) + MAXALIGN(sizeof(JobPipe))))

/* ---- in a handler process, whose entry point is acemq_handler_main(Datum) ---- */

/*
 * Attach to the receiver and learn where to connect and as whom.  Call it with
 * the entry point's argument, after signals are unblocked and before
 * connecting.  The text of any later FATAL reaches the receiver.
 */
extern void job_attach(Datum main_arg, Oid *database, Oid *role);

/* Is a job waiting?  If not, job_next() will sleep: the time to report statistics. */
extern bool job_is_waiting(void);

/*
 * Wait for a job, and return it with those that may join it in a batch.  They
 * are valid until the next call, which returns again any that were not answered.
 * Returns their number; 0: the process is to exit.  Serves interrupts, but
 * ignores a query cancel.
 */
extern int job_next(const Job **jobs);

/* Answer the next of them, after its transaction has ended.  Then show the answers to the receiver. */
extern void job_answer(const JobResult *result);
extern void job_publish(void);

/* Instead of answering: the one at `index` has failed with others, and is to come in a batch of at most `limit`. */
extern void job_split(int index, int limit);

/* Show the receiver an absorbed error at once, since the next answer may be a long time coming. */
extern void job_absorb(const JobResult *report);

/* Before an orderly exit: answer JOB_NOT_RUN for the jobs that this process has read. */
extern void job_return_held(void);

#endif /* ACEMQ_JOB_PIPE_H */
