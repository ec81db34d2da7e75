/*
 * crashes.c
 *		How often a message has ended its handler process, or the whole server.
 *
 * A crash erases shared memory and the open transaction, so the counts live in
 * a small mapped file.  Each handler process also marks there which message it
 * is running, at the cost of one store.  A process that exits, or is told to
 * quit because another one crashed, clears its mark: a mark that survives names
 * the culprit and no bystander.
 *
 * The file is never synced.  Losing it only gives a message more tries.
 */
#include "crashes.h"

#include "base/compat.h"
#include "stats/consumer_stats.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/hashfn.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "postmaster/interrupt.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/procarray.h"

#define MAX_SUSPECTS 256

typedef struct Mark
{
	uint64 fingerprint;
	int32 pid;
} Mark;

typedef struct Suspect
{
	uint64 fingerprint;
	int32 crashes;
} Suspect;

typedef struct CrashFile
{
	Mark marks[ACEMQ_MAX_HANDLERS];
	uint32 nsuspects;
	Suspect suspects[MAX_SUSPECTS]; /* oldest first; the receiver's alone */
} CrashFile;

static char path[MAXPGPATH];
static CrashFile *file = NULL;
static volatile Mark *own_mark = NULL;

uint64
crashes_batch_fingerprint(const pg_uuid_t *consumer)
{
	return hash_bytes_extended(consumer->data, UUID_LEN, 0) | 1;
}

/* Write a new file in full: a store into a hole would raise SIGBUS on a full disk. */
static bool
fill_if_new(int fd)
{
	static const CrashFile empty;

	return lseek(fd, 0, SEEK_END) >= (off_t) sizeof(empty) || pwrite(fd, &empty, sizeof(empty), 0) == sizeof(empty);
}

/* Map the file of a database.  If that fails, count in private memory. */
static void
map_file(Oid database)
{
	static CrashFile fallback;
	int fd;

	/* Base backups leave this directory out. */
	snprintf(path, sizeof(path), PG_STAT_TMP_DIR "/acemq_%u.crashes", database);
	fd = BasicOpenFile(path, O_RDWR | O_CREAT | PG_BINARY);
	if (fd >= 0 && fill_if_new(fd))
		file = mmap(NULL, sizeof(CrashFile), PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
	if (file == NULL || file == MAP_FAILED)
	{
		ereport(LOG, (errcode_for_file_access(), errmsg("could not map file \"%s\": %m", path),
		              errhint("Until this is fixed, acemq cannot park a message that crashes the server.")));
		file = &fallback;
	}
	if (fd >= 0)
		close(fd);
}

/* At the receiver's exit, so that a dropped database leaves no file. */
static void
remove_if_empty(int code, Datum arg)
{
	if (file->nsuspects == 0)
		(void) unlink(path);
}

void
crashes_open(void)
{
	if (file != NULL)
		return;
	map_file(MyDatabaseId);
	on_proc_exit(remove_if_empty, (Datum) 0);
	if (file->nsuspects > MAX_SUSPECTS)
		file->nsuspects = 0;

	for (int i = 0; i < ACEMQ_MAX_HANDLERS; i++)
	{
		volatile Mark *mark = &file->marks[i];

		/* A handler process of the previous worker may still be on its way out. */
		if (BackendPidGetProc(mark->pid) == NULL && mark->fingerprint != 0)
			crashes_add(mark->fingerprint);
		mark->fingerprint = 0;
	}
}

/* NULL for a message that has never crashed. */
static Suspect *
find_suspect(uint64 fingerprint)
{
	for (uint32 i = 0; i < file->nsuspects; i++)
		if (file->suspects[i].fingerprint == fingerprint)
			return &file->suspects[i];
	return NULL;
}

int
crashes_of(uint64 fingerprint)
{
	Suspect *suspect = find_suspect(fingerprint);

	return suspect != NULL ? suspect->crashes : 0;
}

void
crashes_add(uint64 fingerprint)
{
	Suspect suspect = {fingerprint, crashes_of(fingerprint) + 1};

	crashes_forget(fingerprint);
	if (file->nsuspects == MAX_SUSPECTS)
		crashes_forget(file->suspects[0].fingerprint);
	file->suspects[file->nsuspects++] = suspect;
}

void
crashes_forget(uint64 fingerprint)
{
	Suspect *suspect = find_suspect(fingerprint);

	if (suspect == NULL)
		return;
	file->nsuspects--;
	memmove(suspect, suspect + 1, (file->suspects + file->nsuspects - suspect) * sizeof(Suspect));
}

/* The receiver outlives an orderly exit and counts it itself. */
static void
clear_mark_at_exit(int code, Datum arg)
{
	crashes_set_running(0);
}

/* Another process has crashed, or the server is stopped in immediate mode. */
static void
handle_sigquit(SIGNAL_ARGS)
{
	crashes_set_running(0);
	SignalHandlerForCrashExit(COMPAT_SIGNAL_ARGS);
}

void
crashes_attach(Oid database, int position)
{
	map_file(database);
	own_mark = &file->marks[position];
	own_mark->pid = MyProcPid;
	before_shmem_exit(clear_mark_at_exit, (Datum) 0);
	pqsignal(SIGQUIT, handle_sigquit);
}

void
crashes_set_running(uint64 fingerprint)
{
	own_mark->fingerprint = fingerprint;
}
