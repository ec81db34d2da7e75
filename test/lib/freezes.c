/*
 * With this in LD_PRELOAD, a process stands still for longer than a lease of one second.  It does so at the
 * n-th reading of the clock after its first basic.publish, where n is FREEZE_AT.  A signal would
 * nearly always find it idle instead.
 */
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

#define FREEZE_US    1200000
#define FRAME_HEADER 7

static bool has_published;

ssize_t
send(int fd, const void *buf, size_t n, int flags)
{
	static const char basic_publish[] = {0, 60, 0, 40};

	has_published |= n >= FRAME_HEADER + sizeof(basic_publish) &&
	                 memcmp((const char *) buf + FRAME_HEADER, basic_publish, sizeof(basic_publish)) == 0;
	return sendto(fd, buf, n, flags, NULL, 0);
}

int
gettimeofday(struct timeval *tv, void *tz)
{
	static unsigned long readings;
	const char *at = getenv("FREEZE_AT");

	if (has_published && at != NULL && ++readings == strtoul(at, NULL, 10))
	{
		(void) fprintf(stderr, "frozen at a reading of the clock\n");
		(void) usleep(FREEZE_US);
	}
	return (int) syscall(SYS_gettimeofday, tv, tz);
}
