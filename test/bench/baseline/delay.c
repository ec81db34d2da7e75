/*
 * delay.c
 *		A proxy that makes a server's answers late by `gap_us`, however many are under way.
 *
 * It is written in C because it shares the cores with what is measured, and because
 * an event loop in Python rounds its waits up to a millisecond.
 */
#include "bench.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

typedef struct Chunk
{
	STAILQ_ENTRY(Chunk) next;
	double due;
	ssize_t size;
	char data[];
} Chunk;

typedef struct Direction
{
	int from;
	int to;
	double delay;
} Direction;

/* What has arrived; NULL at the end. */
static Chunk *
receive_chunk(const Direction *direction)
{
	char buffer[1 << 17];
	ssize_t size = read(direction->from, buffer, sizeof(buffer));
	Chunk *chunk;

	if (size <= 0)
		return NULL;
	chunk = malloc(sizeof(Chunk) + size);
	chunk->due = now() + direction->delay;
	chunk->size = size;
	memcpy(chunk->data, buffer, size);
	return chunk;
}

static void *
forward(void *argument)
{
	const Direction *direction = argument;
	STAILQ_HEAD(, Chunk) waiting = STAILQ_HEAD_INITIALIZER(waiting);
	struct pollfd input = {.fd = direction->from, .events = POLLIN};

	while (input.fd >= 0 || !STAILQ_EMPTY(&waiting))
	{
		Chunk *chunk = STAILQ_FIRST(&waiting);
		double left = chunk != NULL ? chunk->due - now() : 0.5;

		if (left <= 0)
		{
			(void) send(direction->to, chunk->data, chunk->size, MSG_NOSIGNAL);
			STAILQ_REMOVE_HEAD(&waiting, next);
			free(chunk);
		}
		else if (ppoll(&input, 1, &(struct timespec){.tv_nsec = (long) (left * 1e9)}, NULL) == 1)
		{
			chunk = receive_chunk(direction);
			if (chunk != NULL)
				STAILQ_INSERT_TAIL(&waiting, chunk, next);
			else
				input.fd = -1;
		}
	}
	shutdown(direction->to, SHUT_WR);
	return NULL;
}

static int
connect_to_server(void)
{
	struct sockaddr_un path = {.sun_family = AF_UNIX};
	struct sockaddr_in port = {
	    .sin_family = AF_INET, .sin_port = htons(options.port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
	int server = socket(options.socket != NULL ? AF_UNIX : AF_INET, SOCK_STREAM, 0);

	if (options.socket != NULL)
		snprintf(path.sun_path, sizeof(path.sun_path), "%s", options.socket);
	if ((options.socket != NULL ? connect(server, &path, sizeof(path)) : connect(server, &port, sizeof(port))) != 0)
		die("could not connect to the server: %m");
	return server;
}

static void *
serve(void *argument)
{
	int client = *(int *) argument;
	int server = connect_to_server();
	Direction requests = {client, server, 0};
	Direction answers = {server, client, options.gap_us / 1e6};
	pthread_t thread;

	free(argument);
	(void) setsockopt(client, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
	(void) setsockopt(server, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
	if (pthread_create(&thread, NULL, forward, &requests) != 0)
		die("could not start a thread");
	forward(&answers);
	pthread_join(thread, NULL);
	close(client);
	close(server);
	return NULL;
}

/* Serve the connections to `listener` until the process is ended. */
void
run_delay(void)
{
	prctl(PR_SET_TIMERSLACK, 1);
	for (;;)
	{
		int *client = malloc(sizeof(int));
		pthread_t thread;

		*client = accept(options.listener, NULL, NULL);
		if (*client < 0 || pthread_create(&thread, NULL, serve, client) != 0)
			die("could not accept a connection");
		pthread_detach(thread);
	}
}
