/*
 * A wall clock that a test sets, for a server that is started with this in LD_PRELOAD: the
 * real one and as many microseconds as the file in ACEMQ_TEST_CLOCK says (an int64).
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *
offset_file(void)
{
	static const volatile int64_t *offset = NULL;
	const char *path = getenv("ACEMQ_TEST_CLOCK");
	int fd;
	void *page;

	if (offset != NULL || path == NULL)
		return offset;
	fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return NULL;
	page = mmap(NULL, sizeof(int64_t), PROT_READ, MAP_SHARED, fd, 0);
	(void) close(fd);
	if (page != MAP_FAILED)
		offset = page;
	return offset;
}

int
gettimeofday(struct timeval *restrict now, void *restrict zone)
{
	const volatile int64_t *offset = offset_file();
	struct timespec real;
	int64_t us;

	(void) zone;
	if (syscall(SYS_clock_gettime, CLOCK_REALTIME, &real) != 0)
		return -1;
	us = (int64_t) real.tv_sec * 1000000 + real.tv_nsec / 1000 + (offset ? *offset : 0);
	now->tv_sec = us / 1000000;
	now->tv_usec = us % 1000000;
	return 0;
}
