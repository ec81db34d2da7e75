/*
 * With this in LD_PRELOAD, a process loses the CPU for ACEMQ_TEST_PREEMPT_MS whenever it has
 * sent a queue.declare, as it may on a busy machine.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define FRAME_HEADER_SIZE 7

ssize_t
send(int fd, const void *buf, size_t n, int flags)
{
	static const char queue_declare[] = {0, 50, 0, 10}; /* class and method */
	const char *ms = getenv("ACEMQ_TEST_PREEMPT_MS");
	ssize_t sent = sendto(fd, buf, n, flags, NULL, 0);

	if (ms != NULL && sent > (ssize_t) (FRAME_HEADER_SIZE + sizeof(queue_declare)) &&
	    memcmp((const char *) buf + FRAME_HEADER_SIZE, queue_declare, sizeof(queue_declare)) == 0)
		(void) usleep(strtoul(ms, NULL, 10) * 1000);
	return sent;
}
