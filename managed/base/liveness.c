/*
 * liveness.c
 *		Signs of life for an orchestrator or systemd, and the command `alive`.
 *
 * A probe must answer at once, even while the relay waits for a server, and an
 * outage must not look like a frozen relay.  So the relay holds a lock on an
 * empty file and touches it once a second.  The file is in /dev/shm, which is
 * writable even in a container with a read-only root.
 */
#include "liveness.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

/* Longer than an attempt to connect, during which the loop stands still. */
#define FROZEN_AFTER_S 50

static struct
{
	int file;
	int watchdog; /* a socket for systemd's `address` */
	struct sockaddr_un address;
	socklen_t address_len;
	time_t beaten_at;
} liveness = {-1, -1};

static const char *
file_path(void)
{
	const char *path = getenv("ACEMQ_ALIVE_FILE");

	return path != NULL && path[0] != '\0' ? path : psprintf("/dev/shm/" PROGRAM_NAME ".%u", (unsigned) geteuid());
}

/* The protocol is that of sd_notify(3).  A name that begins with "@" is in the abstract namespace. */
static void
open_watchdog(const char *name)
{
	Size len = Min(strlen(name), sizeof(liveness.address.sun_path));

	liveness.address.sun_family = AF_UNIX;
	memcpy(liveness.address.sun_path, name, len);
	if (name[0] == '@')
		liveness.address.sun_path[0] = '\0';
	liveness.address_len = offsetof(struct sockaddr_un, sun_path) + len;
	liveness.watchdog = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
}

void
liveness_init(void)
{
	const char *notify_socket = getenv("NOTIFY_SOCKET");

	/* Relaying matters more than the probe, so a failure here is only logged. */
	liveness.file = open(file_path(), O_RDWR | O_CREAT | O_NOFOLLOW | O_NONBLOCK, S_IRUSR | S_IWUSR);
	if (liveness.file < 0 || fcntl(liveness.file, F_SETLK, &(struct flock){.l_type = F_RDLCK}) != 0)
		log_line("could not use file \"%s\": %m; set ACEMQ_ALIVE_FILE if you need \"" PROGRAM_NAME " alive\"",
		         file_path());
	if (notify_socket != NULL && getenv("WATCHDOG_USEC") != NULL)
		open_watchdog(notify_socket);
	liveness_beat();
}

void
liveness_beat(void)
{
	static const char ping[] = "WATCHDOG=1";
	time_t now = time(NULL);

	if (now == liveness.beaten_at)
		return;
	liveness.beaten_at = now;
	if (liveness.file >= 0)
		(void) futimens(liveness.file, NULL);
	if (liveness.watchdog >= 0)
		(void) sendto(liveness.watchdog, ping, strlen(ping), 0, (struct sockaddr *) &liveness.address,
		              liveness.address_len);
}

bool
liveness_check(void)
{
	struct flock lock = {.l_type = F_WRLCK};
	struct stat status;
	int file = open(file_path(), O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
	long silent_s;

	if (file < 0 || fstat(file, &status) != 0 || fcntl(file, F_GETLK, &lock) != 0 || lock.l_type == F_UNLCK)
	{
		log_line("no running relay uses file \"%s\"", file_path());
		return false;
	}
	silent_s = labs(time(NULL) - status.st_mtime);
	if (silent_s >= FROZEN_AFTER_S)
		log_line("the relay has been frozen for %ld s", silent_s);
	return silent_s < FROZEN_AFTER_S;
}
