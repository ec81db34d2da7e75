/*
 * place.c
 *		Whether this database was last served somewhere else, as a disk snapshot was.
 *
 * A snapshot has the identity of its original, and starts like a server after a crash.
 * But it runs in another *place*: the host name, data directory or port differs.  So
 * does a disk that has only moved, and relay_presence.c tells those two apart.
 *
 * A file remembers the last place.  It counts only on the same timeline, so a failover
 * is never a move.
 */
#include "place.h"

#include <unistd.h>

#include "access/xlog.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "storage/fd.h"
#include "utils/timestamp.h"

/* In the database's directory, so it is dropped with that.  Base backups skip the prefix. */
#define PLACE_FILE "%s/pgsql_tmp.acemq_place"

/* The contents of the file. */
typedef struct Place
{
	uint64 timeline;
	uint64 digest;         /* of host name, data directory and port */
	TimestampTz fenced_at; /* when the database was last found to be a copy; 0: never */
} Place;

static Place here;
static bool has_changed;

static uint64
digest_of_place(void)
{
	char host[256] = "";
	char *text;

	(void) gethostname(host, sizeof(host) - 1);
	text = psprintf("%s %s %d", host, DataDir, PostPortNumber);
	return hash_bytes_extended((const unsigned char *) text, (int) strlen(text), 0);
}

/* All zeros if there is none. */
static Place
read_place(void)
{
	int file = BasicOpenFile(psprintf(PLACE_FILE, DatabasePath), O_RDONLY | PG_BINARY);
	Place place = {0};

	if (file < 0)
		return place;
	if (read(file, &place, sizeof(place)) != sizeof(place))
		place = (Place){0};
	close(file);
	return place;
}

void
place_init(void)
{
	Place last = read_place();

	here = (Place){GetWALInsertionTimeLine(), digest_of_place(), last.fenced_at};
	if (last.timeline == here.timeline)
		has_changed = last.digest != here.digest;
	else
		place_accept();
}

bool
place_has_changed(void)
{
	return has_changed;
}

/* A full disk must not stop the relay, which is what empties the outbox. */
void
place_accept(void)
{
	char *path = psprintf(PLACE_FILE, DatabasePath);
	int file = BasicOpenFile(path, O_CREAT | O_WRONLY | PG_BINARY);

	has_changed = false;
	if (file < 0 || write(file, &here, sizeof(here)) != sizeof(here) || pg_fsync(file) != 0)
		ereport(LOG, (errcode_for_file_access(), errmsg("acemq: could not write file \"%s\": %m", path),
		              errhint("Make room in the data directory.  Until then, a disk snapshot may not be fenced.")));
	if (file >= 0)
		close(file);
}

/* Once it is resumed, it may share a broker with its original, and neither must be taken for a snapshot of the other. */
void
place_accept_copy(void)
{
	here.fenced_at = GetCurrentTimestamp();
	place_accept();
}

char *
place_database_name(void)
{
	char *identity = psprintf(INT64_FORMAT "-%u", (int64) GetSystemIdentifier(), MyDatabaseId);

	return here.fenced_at == 0 ? identity : psprintf("%s-" INT64_FORMAT, identity, here.fenced_at);
}
