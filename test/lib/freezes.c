/*
 * With this in LD_PRELOAD, a process stands still for over a second at every n-th reading of the
 * clock, where n is ACEMQ_TEST_FREEZE_EVERY.  A signal would nearly always find it idle instead.
 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <unistd.h>

#define FREEZES   4
#define FREEZE_US 1100000

int
gettimeofday(struct timeval *tv, void *tz)
{
	static unsigned long readings;
	static int freezes;
	const char *every = getenv("ACEMQ_TEST_FREEZE_EVERY");

	if (every != NULL && freezes < FREEZES && ++readings == strtoul(every, NULL, 10))
	{
		readings = 0;
		(void) fprintf(stderr, "freeze %d\n", ++freezes);
		(void) usleep(FREEZE_US);
	}
	return (int) syscall(SYS_gettimeofday, tv, tz);
}
