/*
 * claim_check_shared.c
 *		Payloads that are shared with other services.
 *
 * The directory is the file store of the AceMQ libraries: a file is named by its
 * key, and written under another name first.  Files follow their transaction as
 * a table's do: they are created at once, and removed only when it ends.  So a
 * crash can leave a file too many, but never one too few.
 */
#include "claim_check_shared.h"

#include "base/compat.h"
#include "config/guc.h"
#include "wire/claim_check_frame.h"

#include <sys/stat.h>
#include <unistd.h>

#include "access/xact.h"
#include "catalog/pg_type.h"
#include "common/string.h"
#include "executor/spi.h"
#include "miscadmin.h"
#include "parser/parse_func.h"
#include "storage/fd.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/varlena.h"

#define PARTIAL  ".partial"
#define IO_CHUNK ((Size) 1024 * 1024) /* between two checks for a cancel */

/* A file to remove when the transaction ends. */
typedef struct Removal
{
	SubTransactionId subtransaction;
	char *path;
} Removal;

/* Of Removal, oldest first, in TopTransactionContext. */
static List *at_commit;
static List *at_abort;

/* ---- following the transaction ---- */

/* Take the entries made since a subtransaction began off a list. */
static void
finish_removals(List **removals, SubTransactionId since, bool carry_out)
{
	for (; *removals != NIL; *removals = list_delete_last(*removals))
	{
		const Removal *removal = llast(*removals);

		if (removal->subtransaction < since)
			break;
		if (carry_out && unlink(removal->path) != 0 && errno != ENOENT)
			ereport(WARNING, (errcode_for_file_access(), errmsg("could not remove file \"%s\": %m", removal->path),
			                  errhint("Remove it by hand; no purge will.")));
	}
}

/* A prepared transaction may end either way, so all its files stay. */
static void
at_transaction_end(XactEvent event, void *arg)
{
	if (event != XACT_EVENT_COMMIT && event != XACT_EVENT_ABORT && event != XACT_EVENT_PREPARE)
		return;
	finish_removals(&at_commit, TopSubTransactionId, event == XACT_EVENT_COMMIT);
	finish_removals(&at_abort, TopSubTransactionId, event == XACT_EVENT_ABORT);
}

static void
at_subtransaction_end(SubXactEvent event, SubTransactionId ended, SubTransactionId parent, void *arg)
{
	if (event != SUBXACT_EVENT_ABORT_SUB)
		return;
	finish_removals(&at_commit, ended, false);
	finish_removals(&at_abort, ended, true);
}

static void
remove_later(List **removals, const char *path)
{
	static bool registered;
	MemoryContext caller = MemoryContextSwitchTo(TopTransactionContext);
	Removal *removal = palloc(sizeof(Removal));

	if (!registered)
	{
		RegisterXactCallback(at_transaction_end, NULL);
		RegisterSubXactCallback(at_subtransaction_end, NULL);
		registered = true;
	}
	*removal = (Removal){GetCurrentSubTransactionId(), pstrdup(path)};
	*removals = lappend(*removals, removal);
	MemoryContextSwitchTo(caller);
}

/* Has this transaction deleted the file? */
static bool
is_deleted(const char *path)
{
	for (int i = 0; i < list_length(at_commit); i++)
	{
		if (strcmp(((Removal *) list_nth(at_commit, i))->path, path) == 0)
			return true;
	}
	return false;
}

/* ---- the directory ---- */

pg_noreturn static void
report_failure(const char *action, const char *path)
{
	ereport(ERROR, (errcode_for_file_access(), errmsg("could not %s \"%s\": %m", action, path),
	                errhint("Check acemq.claim_check_directory, and the server's permissions there.")));
}

bool
claim_check_has_directory(void)
{
	return acemq_claim_check_directory[0] != '\0';
}

/* A missing directory is a failure of the store, and says nothing about a key. */
static mode_t
directory_mode(void)
{
	struct stat directory;

	if (stat(acemq_claim_check_directory, &directory) != 0)
		report_failure("access claim-check directory", acemq_claim_check_directory);
	return directory.st_mode;
}

/* The path of a key's file; NULL if there is none.  Only this turns a key from outside into a path. */
static char *
find_file(const char *key)
{
	struct stat file;
	char *path;

	if (!claim_check_has_directory() || !claim_check_is_key(key, (int) strlen(key)) || pg_str_endswith(key, PARTIAL))
		return NULL;
	path = psprintf("%s/%s", acemq_claim_check_directory, key);
	if (lstat(path, &file) == 0)
		return path;
	if (errno != ENOENT)
		report_failure("access claim-check file", path);
	(void) directory_mode();
	return NULL;
}

/* Read or write exactly so many bytes, and close the file. */
static void
transfer(int fd, const char *path, char *data, Size len, bool writing)
{
	const char *action = writing ? "write claim-check file" : "read claim-check file";

	while (len > 0)
	{
		ssize_t done;

		CHECK_FOR_INTERRUPTS();
		errno = EIO; /* if the file ends early */
		done = writing ? write(fd, data, Min(len, IO_CHUNK)) : read(fd, data, Min(len, IO_CHUNK));
		if (done < 0 && errno == EINTR)
			continue;
		if (done <= 0)
			report_failure(action, path);
		data += done;
		len -= done;
	}
	if (CloseTransientFile(fd) != 0)
		report_failure(action, path);
}

void
claim_check_file_put(const char *key, const bytea *payload)
{
	mode_t readers = directory_mode() & (S_IRGRP | S_IROTH);
	char *path = psprintf("%s/%s", acemq_claim_check_directory, key);
	char *partial = psprintf("%s" PARTIAL, path);
	int fd = OpenTransientFile(partial, O_WRONLY | O_CREAT | O_EXCL);

	if (fd < 0)
		report_failure("create claim-check file", partial);
	remove_later(&at_abort, partial);
	remove_later(&at_abort, path);

	/* The server's umask would shut the other services out.  Some network file systems have no modes. */
	(void) fchmod(fd, S_IRUSR | S_IWUSR | readers);
	transfer(fd, partial, VARDATA_ANY(payload), VARSIZE_ANY_EXHDR(payload), true);
	(void) durable_rename(partial, path, ERROR);
}

bytea *
claim_check_file_get(const char *key)
{
	const char *path = find_file(key);
	struct stat file;
	bytea *payload;
	int fd;

	if (path == NULL || is_deleted(path))
		return NULL;

	/* Others write here: a link must not expose the server's files, and a FIFO must not block. */
	fd = OpenTransientFile(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
	if (fd < 0 || fstat(fd, &file) != 0)
		report_failure("open claim-check file", path);
	if (!S_ISREG(file.st_mode) || file.st_size > (off_t) MAX_PAYLOAD_MB * 1024 * 1024)
		ereport(ERROR, (errcode(ERRCODE_IO_ERROR), errmsg("could not read claim-check file \"%s\"", path),
		                errhint("A payload is a regular file of at most %d MB.", MAX_PAYLOAD_MB)));
	payload = palloc(VARHDRSZ + file.st_size);
	SET_VARSIZE(payload, VARHDRSZ + file.st_size);
	transfer(fd, path, VARDATA(payload), file.st_size, false);
	return payload;
}

bool
claim_check_file_delete(const char *key)
{
	const char *path = find_file(key);

	if (path == NULL)
		return false;
	if (access(acemq_claim_check_directory, W_OK) != 0)
		report_failure("remove claim-check file", path);
	remove_later(&at_commit, path);

	/* A handler commits asynchronously.  If a crash undid that commit, its message would need the file again. */
	if (synchronous_commit == SYNCHRONOUS_COMMIT_OFF)
		(void) set_config_option("synchronous_commit", "on", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0,
		                         false);
	return true;
}

/* ---- the function ---- */

/* The statement that calls it. */
static char *
fetch_statement(void)
{
	Oid argument = TEXTOID;
	Oid function =
	    LookupFuncName(textToQualifiedNameList(cstring_to_text(acemq_claim_check_fetch)), 1, &argument, true);

	if (!OidIsValid(function) || get_func_rettype(function) != BYTEAOID || get_func_retset(function))
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_FUNCTION),
		                errmsg("acemq.claim_check_fetch names no function %s(text) that returns bytea",
		                       acemq_claim_check_fetch),
		                errhint("Give the function's name with its schema, and without arguments.")));
	return psprintf("SELECT %s($1)", quote_qualified_identifier(get_namespace_name(get_func_namespace(function)),
	                                                            get_func_name(function)));
}

bytea *
claim_check_shared_get(const char *key)
{
	MemoryContext caller = CurrentMemoryContext;
	bytea *payload = claim_check_file_get(key);
	Datum value = CStringGetTextDatum(key);
	bool isnull;

	if (payload != NULL || acemq_claim_check_fetch[0] == '\0')
		return payload;
	SPI_connect();
	if (SPI_execute_with_args(fetch_statement(), 1, &(Oid){TEXTOID}, &value, NULL, false, 1) != SPI_OK_SELECT ||
	    SPI_processed != 1 || SPI_gettypeid(SPI_tuptable->tupdesc, 1) != BYTEAOID)
		elog(ERROR, "the function in acemq.claim_check_fetch has changed");
	value = SPI_getbinval(SPI_tuptable->vals[0], SPI_tuptable->tupdesc, 1, &isnull);
	MemoryContextSwitchTo(caller);
	payload = isnull ? NULL : DatumGetByteaPCopy(value);
	SPI_finish();
	return payload;
}
