/*-------------------------------------------------------------------------
 *
 * worker_control.c
 *		SQL functions about the processes: restart, version, first start.
 *
 * May depend on: access.h, identity.h, our_table.h, shmem.h, wake.h.
 *
 *-------------------------------------------------------------------------
 */
#include "base/acemq.h"

#include "access.h"
#include "db/our_table.h"
#include "fence/identity.h"
#include "shmem/shmem.h"
#include "shmem/wake.h"

#include "commands/extension.h"
#include "fmgr.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/rls.h"

PG_FUNCTION_INFO_V1(acemq_worker_restart);
PG_FUNCTION_INFO_V1(acemq_version);
PG_FUNCTION_INFO_V1(acemq_extension_created);

static bool end_worker(AcemqSlot *slot);

/*
 * acemq.worker_restart() -> boolean
 *
 * End the worker of this database; the launcher starts a new one at once, also
 * where none was running.  True if there was one.
 */
Datum
acemq_worker_restart(PG_FUNCTION_ARGS)
{
	AcemqSlot *slot = acemq_my_slot();
	bool ended;

	if (acemq_shared == NULL)
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_NO_RELAY), errmsg("the library acemq was not loaded at server start"),
		                errhint("Add acemq to \"shared_preload_libraries\" and restart the server.")));

	ended = slot != NULL && end_worker(slot);
	acemq_wake_launcher();
	PG_RETURN_BOOL(ended);
}

/* Under the lock no successor can attach and take the request for one to itself. */
static bool
end_worker(AcemqSlot *slot)
{
	bool found;

	LWLockAcquire(acemq_shared->lock, LW_SHARED);
	found = slot->database == MyDatabaseId && slot->worker_pid != 0;
	if (found)
		acemq_ask_to_leave(slot);
	LWLockRelease(acemq_shared->lock);
	return found;
}

/* acemq.version() -> text: "library 0.1.0, SQL 0.1.0" */
Datum
acemq_version(PG_FUNCTION_ARGS)
{
	const char *sql = our_extension_version(get_extension_oid(ACEMQ_EXTENSION, true));

	PG_RETURN_TEXT_P(cstring_to_text(psprintf("library %s, SQL %s", ACEMQ_VERSION, sql != NULL ? sql : "none")));
}

/*
 * Every script of pg_dump, and every session of pg_restore, sets row_security
 * off; nobody else has a reason to.  The row of the database that a dump comes
 * from may arrive last, after its messages: so the copy is fenced before there
 * is anything in it.
 */
static void
fence_restored_copy(void)
{
	identity_mark_copy();
	ereport(WARNING,
	        (errmsg("acemq does not relay from this database until acemq.relay_resume() is called"),
	         errdetail(
	             "The extension is created with \"row_security\" off, as when a dump is restored, and a copy must not "
	             "send what the original sends."),
	         errhint("Call acemq.relay_resume() if this database is to send messages, else leave it as it is.")));
}

/* Called at the end of the install script: when it commits, the launcher starts a worker for this database. */
Datum
acemq_extension_created(PG_FUNCTION_ARGS)
{
	if (creating_extension)
		access_close();
	if (!row_security)
		fence_restored_copy();
	wake_launcher_at_commit();
	PG_RETURN_VOID();
}
