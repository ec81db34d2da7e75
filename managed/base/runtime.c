/*
 * runtime.c
 *		What the broker code takes from the server, for a program of its own.
 *
 * acemq-relay links the extension's object files, which are compiled against
 * the server's headers.  This file defines the server functions that they call,
 * as far as they use them: memory contexts, hash tables, logging and time.
 * An ERROR ends the program.  The rest comes from libpgcommon.
 */
#include "runtime.h"

#include <poll.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#include "access/xact.h"
#include "common/hashfn.h"
#include "common/pg_prng.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "storage/condition_variable.h"
#include "storage/fd.h"
#include "storage/latch.h"
#include "storage/lwlock.h"
#include "storage/shmem.h"
#include "utils/hsearch.h"
#include "utils/timeout.h"

#include "base/text.h"

/* ---- memory contexts: lists of malloc'd chunks ---- */

typedef struct Context
{
	dlist_node sibling;
	dlist_head children;
	dlist_head chunks; /* each chunk begins with its dlist_node */
	MemoryContextCallback *callbacks;
} Context;

MemoryContext TopMemoryContext;
MemoryContext CurrentMemoryContext;

static void *
checked(void *memory)
{
	if (memory == NULL)
		elog(FATAL, "out of memory");
	return memory;
}

MemoryContext
AllocSetContextCreateInternal(MemoryContext parent, const char *name, Size minContextSize, Size initBlockSize,
                              Size maxBlockSize)
{
	Context *context = checked(calloc(1, sizeof(Context)));

	if (parent != NULL)
		dlist_push_head(&((Context *) parent)->children, &context->sibling);
	return (MemoryContext) context;
}

void
MemoryContextRegisterResetCallback(MemoryContext context, MemoryContextCallback *cb)
{
	cb->next = ((Context *) context)->callbacks;
	((Context *) context)->callbacks = cb;
}

void
MemoryContextReset(MemoryContext context)
{
	Context *self = (Context *) context;
	dlist_mutable_iter iter;

	dlist_foreach_modify (iter, &self->children)
		MemoryContextDelete((MemoryContext) iter.cur);
	for (; self->callbacks != NULL; self->callbacks = self->callbacks->next)
		self->callbacks->func(self->callbacks->arg);
	dlist_foreach_modify (iter, &self->chunks)
		free(iter.cur);
	dlist_init(&self->chunks);
}

void
MemoryContextDelete(MemoryContext context)
{
	MemoryContextReset(context);
	dlist_delete(&((Context *) context)->sibling);
	free(context);
}

void *
MemoryContextAlloc(MemoryContext context, Size size)
{
	dlist_node *chunk = checked(malloc(sizeof(dlist_node) + size));

	dlist_push_head(&((Context *) context)->chunks, chunk);
	return chunk + 1;
}

void *
MemoryContextAllocZero(MemoryContext context, Size size)
{
	return memset(MemoryContextAlloc(context, size), 0, size);
}

void *
MemoryContextAllocExtended(MemoryContext context, Size size, int flags)
{
	return (flags & MCXT_ALLOC_ZERO) ? MemoryContextAllocZero(context, size) : MemoryContextAlloc(context, size);
}

char *
MemoryContextStrdup(MemoryContext context, const char *string)
{
	return memcpy(MemoryContextAlloc(context, strlen(string) + 1), string, strlen(string) + 1);
}

void *
palloc(Size size)
{
	return MemoryContextAlloc(CurrentMemoryContext, size);
}

void *
palloc0(Size size)
{
	return MemoryContextAllocZero(CurrentMemoryContext, size);
}

void *
palloc_extended(Size size, int flags)
{
	return MemoryContextAllocExtended(CurrentMemoryContext, size, flags);
}

char *
pstrdup(const char *in)
{
	return MemoryContextStrdup(CurrentMemoryContext, in);
}

char *
pnstrdup(const char *in, Size len)
{
	len = strnlen(in, len);
	return memcpy(palloc0(len + 1), in, len);
}

void *
repalloc(void *pointer, Size size)
{
	dlist_node *chunk = checked(realloc((dlist_node *) pointer - 1, sizeof(dlist_node) + size));

	chunk->prev->next = chunk->next->prev = chunk;
	return chunk + 1;
}

void
pfree(void *pointer)
{
	dlist_delete((dlist_node *) pointer - 1);
	free((dlist_node *) pointer - 1);
}

/* In some releases libpgcommon has these two beside its own palloc(), which must not be linked. */
Size
add_size(Size s1, Size s2)
{
	if (__builtin_add_overflow(s1, s2, &s1))
		elog(FATAL, "out of memory");
	return s1;
}

Size
mul_size(Size s1, Size s2)
{
	if (__builtin_mul_overflow(s1, s2, &s1))
		elog(FATAL, "out of memory");
	return s1;
}

/* ---- hash tables with binary keys ---- */

#define FIRST_BUCKETS 1024

struct HTAB
{
	MemoryContext context;
	HASHCTL info;
	long count;
	uint32 nbuckets;       /* a power of two */
	HASHELEMENT **buckets; /* the entry follows its element */
};

static void
resize(HTAB *table, uint32 nbuckets)
{
	HASHELEMENT **buckets = MemoryContextAllocZero(table->context, nbuckets * sizeof(HASHELEMENT *));
	HASHELEMENT *element;

	for (uint32 i = 0; i < table->nbuckets; i++)
		while ((element = table->buckets[i]) != NULL)
		{
			table->buckets[i] = element->link;
			element->link = buckets[element->hashvalue & (nbuckets - 1)];
			buckets[element->hashvalue & (nbuckets - 1)] = element;
		}
	if (table->buckets != NULL)
		pfree(table->buckets);
	table->buckets = buckets;
	table->nbuckets = nbuckets;
}

HTAB *
hash_create(const char *tabname, long nelem, const HASHCTL *info, int flags)
{
	MemoryContext context = AllocSetContextCreate(info->hcxt, "hash table", ALLOCSET_DEFAULT_SIZES);
	HTAB *table = MemoryContextAllocZero(context, sizeof(HTAB));

	if (flags != (HASH_ELEM | HASH_BLOBS | HASH_CONTEXT))
		elog(ERROR, "unsupported flags for hash table \"%s\"", tabname);
	table->context = context;
	table->info = *info;
	resize(table, FIRST_BUCKETS);
	return table;
}

void
hash_destroy(HTAB *hashp)
{
	if (hashp != NULL)
		MemoryContextDelete(hashp->context);
}

long
hash_get_num_entries(HTAB *hashp)
{
	return hashp->count;
}

void *
hash_search(HTAB *hashp, const void *keyPtr, HASHACTION action, bool *foundPtr)
{
	uint32 hash = hash_bytes(keyPtr, (int) hashp->info.keysize);
	HASHELEMENT **link = &hashp->buckets[hash & (hashp->nbuckets - 1)];
	HASHELEMENT *element;

	while ((element = *link) != NULL && memcmp(element + 1, keyPtr, hashp->info.keysize) != 0)
		link = &element->link;
	if (foundPtr != NULL)
		*foundPtr = element != NULL;
	if (element == NULL && action == HASH_ENTER)
	{
		element = *link = MemoryContextAllocZero(hashp->context, sizeof(HASHELEMENT) + hashp->info.entrysize);
		memcpy(element + 1, keyPtr, hashp->info.keysize);
		element->hashvalue = hash;
		if (++hashp->count > hashp->nbuckets)
			resize(hashp, 2 * hashp->nbuckets);
	}
	else if (element != NULL && action == HASH_REMOVE)
	{
		*link = element->link;
		pfree(element);
		hashp->count--;
		return hashp; /* not NULL, and as in the server not to be read */
	}
	return element != NULL ? element + 1 : NULL;
}

void
hash_seq_init(HASH_SEQ_STATUS *status, HTAB *hashp)
{
	*status = (HASH_SEQ_STATUS){.hashp = hashp};
}

void *
hash_seq_search(HASH_SEQ_STATUS *status)
{
	HASHELEMENT *element = status->curEntry;

	while (element == NULL && status->curBucket < status->hashp->nbuckets)
		element = status->hashp->buckets[status->curBucket++];
	if (element == NULL)
		return NULL;
	status->curEntry = element->link;
	return element + 1;
}

/* ---- logging ---- */

static struct
{
	int level;
	char message[2 * ACEMQ_ERROR_TEXT];
	char detail[ACEMQ_ERROR_TEXT];
	char hint[ACEMQ_ERROR_TEXT];
} report;

#define FORMAT_INTO(buffer, format)                                                                                    \
	do                                                                                                                 \
	{                                                                                                                  \
		va_list args;                                                                                                  \
		va_start(args, format);                                                                                        \
		vsnprintf(buffer, sizeof(buffer), format, args);                                                               \
		va_end(args);                                                                                                  \
	} while (0)

static bool logs_times;

/* Children inherit the variable, whatever their stderr, so it names the journal's device and inode. */
void
log_with_times(void)
{
	const char *journal = getenv("JOURNAL_STREAM");
	struct stat file;

	logs_times =
	    journal == NULL || fstat(STDERR_FILENO, &file) != 0 ||
	    strcmp(journal, psprintf("%llu:%llu", (unsigned long long) file.st_dev, (unsigned long long) file.st_ino)) != 0;
}

void
log_line(const char *format, ...)
{
	char raw[sizeof(report)];
	char line[sizeof(report)];

	FORMAT_INTO(raw, format);
	text_clean(line, sizeof(line), raw, strlen(raw));
	for (Size end = strlen(line); end > 0 && line[end - 1] == ' '; end--)
		line[end - 1] = '\0';
	if (logs_times)
		fprintf(stderr, "%.23s UTC " PROGRAM_NAME ": %s\n", timestamptz_to_str(GetCurrentTimestamp()), line);
	else
		fprintf(stderr, PROGRAM_NAME ": %s\n", line);
}

bool
errstart(int elevel, const char *domain)
{
	report.level = elevel;
	report.detail[0] = report.hint[0] = '\0';
	return elevel >= LOG;
}

bool
errstart_cold(int elevel, const char *domain)
{
	return errstart(elevel, domain);
}

int
errcode(int sqlerrcode)
{
	return 0;
}

int
errmsg(const char *fmt, ...)
{
	FORMAT_INTO(report.message, fmt);
	return 0;
}

int errmsg_internal(const char *fmt, ...) __attribute__((alias("errmsg")));

int
errdetail(const char *fmt, ...)
{
	FORMAT_INTO(report.detail, fmt);
	return 0;
}

int
errhint(const char *fmt, ...)
{
	FORMAT_INTO(report.hint, fmt);
	return 0;
}

void
errfinish(const char *filename, int lineno, const char *funcname)
{
	static const char prefix[] = "acemq: ";
	Size skip = strncmp(report.message, prefix, strlen(prefix)) == 0 ? strlen(prefix) : 0;

	log_line("%s  %s %s", report.message + skip, report.detail, report.hint);
	if (report.level >= ERROR)
		exit(EXIT_FAILURE);
}

/* ---- time ---- */

static timeout_handler_proc timeout_handler;

TimestampTz
SetEpochTimestamp(void)
{
	return (UNIX_EPOCH_JDATE - POSTGRES_EPOCH_JDATE) * USECS_PER_DAY;
}

TimestampTz
GetCurrentTimestamp(void)
{
	struct timeval now;

	gettimeofday(&now, NULL);
	return SetEpochTimestamp() + now.tv_sec * USECS_PER_SEC + now.tv_usec;
}

const char *
timestamptz_to_str(TimestampTz t)
{
	static char buffer[48];
	time_t seconds = (t - SetEpochTimestamp()) / USECS_PER_SEC;

	(void) strftime(buffer, sizeof(buffer), "%Y-%m-%d %H:%M:%S", gmtime(&seconds));
	sprintf(buffer + strlen(buffer), ".%06d+00", (int) ((t - SetEpochTimestamp()) % USECS_PER_SEC));
	return buffer;
}

static void
handle_alarm(int number)
{
	timeout_handler();
}

/* There is one timeout, that of guard.c. */
TimeoutId
RegisterTimeout(TimeoutId id, timeout_handler_proc handler)
{
	timeout_handler = handler;
	sigaction(SIGALRM, &(struct sigaction){.sa_handler = handle_alarm, .sa_flags = SA_RESTART}, NULL);
	return id;
}

void
enable_timeout_after(TimeoutId id, int delay_ms)
{
	setitimer(ITIMER_REAL, &(struct itimerval){.it_value = {delay_ms / 1000, delay_ms % 1000 * 1000L}}, NULL);
}

void
disable_timeout(TimeoutId id, bool keep_indicator)
{
	enable_timeout_after(id, 0);
}

void
enable_timeout_every(TimeoutId id, TimestampTz fin_time, int delay_ms)
{
	elog(ERROR, "only a backend watches for query cancels");
}

/* ---- one process: no interrupts, locks or transactions ---- */

struct Latch *MyLatch = &(Latch){0};
int MyProcPid;
Oid MyDatabaseId;
volatile sig_atomic_t InterruptPending, QueryCancelPending, ProcDiePending;

/* clang-format off */
void ProcessInterrupts(void) {}
void SetLatch(Latch *latch) { latch->is_set = true; }
void ResetLatch(Latch *latch) { latch->is_set = false; }
bool LWLockAcquire(LWLock *lock, LWLockMode mode) { return true; }
void LWLockRelease(LWLock *lock) {}
void ConditionVariableBroadcast(ConditionVariable *cv) {}
bool IsTransactionState(void) { return false; }
bool AcquireExternalFD(void) { return true; }
void ReleaseExternalFD(void) {}
FILE *AllocateFile(const char *name, const char *mode) { return fopen(name, mode); }
int FreeFile(FILE *file) { return fclose(file); }
/* clang-format on */

int
WaitLatchOrSocket(Latch *latch, int wakeEvents, pgsocket sock, long timeout, uint32 wait_event_info)
{
	struct pollfd wanted = {sock, (wakeEvents & WL_SOCKET_READABLE) ? POLLIN : POLLOUT};

	return poll(&wanted, 1, (int) timeout) > 0 ? wakeEvents & WL_SOCKET_MASK : WL_TIMEOUT;
}

void
runtime_init(void)
{
	CurrentMemoryContext = TopMemoryContext = AllocSetContextCreate(NULL, "top", ALLOCSET_DEFAULT_SIZES);
	MyProcPid = getpid();
	pg_prng_seed(&pg_global_prng_state, GetCurrentTimestamp() ^ MyProcPid);
}
