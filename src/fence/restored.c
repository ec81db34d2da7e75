/*
 * restored.c
 *		Which databases of a server that was started from a physical backup have yet to be fenced.
 *
 * Such a copy has the identity of its original, so only its first start tells it apart.  That
 * fact moves from a file for the server to one for each database, and from there to a row of
 * acemq.identity.  Each step can be repeated after a crash.
 */
#include "restored.h"

#include <unistd.h>

#include "access/xlog.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/guc.h"

/* Base backups skip this prefix, so no standby inherits a mark. */
#define SERVER_MARK   "pgsql_tmp.acemq_restored"
#define DATABASE_MARK SERVER_MARK ".%u"

static bool
exists(const char *path)
{
	return access(path, F_OK) == 0;
}

static void
create(const char *path)
{
	int file = BasicOpenFile(path, O_CREAT | O_WRONLY);

	if (file < 0 || close(file) != 0)
		ereport(ERROR, (errcode_for_file_access(), errmsg("could not create file \"%s\": %m", path),
		                errhint("Make room in the data directory.  acemq notes there that the server was restored.")));
	fsync_fname(".", true);
}

/* recovery_target_timeline is none: it says which history to follow, and not where to stop. */
static bool
has_recovery_target(void)
{
	static const char *const settings[] = {"recovery_target", "recovery_target_lsn", "recovery_target_name",
	                                       "recovery_target_time", "recovery_target_xid"};

	for (int i = 0; i < (int) lengthof(settings); i++)
		if (GetConfigOption(settings[i], false, false)[0] != '\0')
			return true;
	return false;
}

/*
 * A standby is no copy, even if an earlier start, such as one in single-user mode, lacked its signal.
 *
 * With a recovery target it becomes one when its recovery ends, because PostgreSQL refuses to
 * end it before the target.  So a standby that has only inherited a target must be started
 * without it before it can be promoted, and that start removes the mark.
 */
void
restored_notice(void)
{
	bool is_standby = exists(STANDBY_SIGNAL_FILE);

	if (is_standby && !has_recovery_target())
		restored_all_marked();
	else if (is_standby || exists(BACKUP_LABEL_FILE) || exists(RECOVERY_SIGNAL_FILE))
		create(SERVER_MARK);
}

void
restored_mark(Oid database)
{
	if (exists(SERVER_MARK))
		create(psprintf(DATABASE_MARK, database));
}

void
restored_all_marked(void)
{
	if (exists(SERVER_MARK))
		durable_unlink(SERVER_MARK, ERROR);
}

bool
restored_is_pending(void)
{
	char path[MAXPGPATH];

	if (RecoveryInProgress() && exists(STANDBY_SIGNAL_FILE))
		return false;
	snprintf(path, sizeof(path), DATABASE_MARK, MyDatabaseId);
	return exists(SERVER_MARK) || exists(path);
}

void
restored_forget(void)
{
	durable_unlink(psprintf(DATABASE_MARK, MyDatabaseId), ERROR);
}
