/*-------------------------------------------------------------------------
 *
 * kill_points.c
 *		The end of a worker at a step that a test has named.
 *
 * May depend on: src/config/guc.h.
 *
 *-------------------------------------------------------------------------
 */
#include "host/kill_points.h"

#ifdef ACEMQ_KILL_POINTS

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include "config/guc.h"

/* In the data directory, where our processes are. */
#define REACHED_FILE "acemq_kill_point.reached"
#define GO_ON_FILE   "acemq_kill_point.go_on"

static bool is_chosen(const char *name, int *after);
static bool first_to_reach(void);

void
kill_point_reached(KillPoint point)
{
#define KILL_POINT_NAME(symbol, name) name,
	static const char *const names[] = {KILL_POINT_TABLE(KILL_POINT_NAME)};
	static int passed[KILL_POINT_COUNT];
	int after;

	if (!is_chosen(names[point], &after) || ++passed[point] < after || !first_to_reach())
		return;
	ereport(LOG, (errmsg("acemq: kill point %s", names[point])));
	if (strstr(acemq_kill_point, ":error") != NULL)
		ereport(ERROR, (errmsg("acemq: error at kill point %s", names[point])));
	if (strstr(acemq_kill_point, ":pause") != NULL)
	{
		while (access(GO_ON_FILE, F_OK) != 0)
			pg_usleep(1000);
		return;
	}
	(void) kill(getpid(), SIGKILL);
	for (;;)
		(void) pause();
}

/* Is it the one of the setting, and the how many-th time counts? */
static bool
is_chosen(const char *name, int *after)
{
	size_t len = strlen(name);
	const char *rest;

	if (acemq_kill_point == NULL || strncmp(acemq_kill_point, name, len) != 0)
		return false;
	rest = acemq_kill_point + len;
	if (*rest != '\0' && *rest != ':')
		return false;
	*after = *rest == ':' ? Max(atoi(rest + 1), 1) : 1;
	return true;
}

static bool
first_to_reach(void)
{
	int fd = open(REACHED_FILE, O_WRONLY | O_CREAT | O_EXCL, S_IRUSR | S_IWUSR);

	if (fd < 0)
		return false;
	(void) close(fd);
	return true;
}

#endif /* ACEMQ_KILL_POINTS */
