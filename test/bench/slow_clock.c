/*
 * A wall clock that runs a thousand times too slowly, for a server that is started with this in LD_PRELOAD.
 */
#include <stdint.h>
#include <sys/time.h>
#include <time.h>

#define SLOWDOWN 1000

static int64_t started_us;

static int64_t
real_us(void)
{
	struct timespec real;

	clock_gettime(CLOCK_REALTIME, &real);
	return (int64_t) real.tv_sec * 1000000 + real.tv_nsec / 1000;
}

__attribute__((constructor)) static void
start(void)
{
	started_us = real_us();
}

int
gettimeofday(struct timeval *restrict now, void *restrict zone)
{
	int64_t us = started_us + (real_us() - started_us) / SLOWDOWN;

	(void) zone;
	now->tv_sec = us / 1000000;
	now->tv_usec = us % 1000000;
	return 0;
}
