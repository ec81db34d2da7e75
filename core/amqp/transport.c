/*
 * transport.c
 *		Frames and heartbeats on the socket of a connection that has logged in.
 *
 * rabbitmq-c connects, logs in, and encodes and decodes methods.  Its frame I/O
 * is not used after the login: it cannot pass a content header through without
 * decoding it, so one message with deeply nested headers would exhaust the
 * stack (before 0.14) or end the connection at every redelivery (since).  It
 * also blocks without serving interrupts.
 */
#include "conn_internal.h"

#include <poll.h>
#include <sys/socket.h>

#include "message.h"
#include "miscadmin.h"
#include "wire/wire_fields.h"

/* One read takes a whole TLS record, so no input waits inside OpenSSL where poll() cannot see it. */
#define READ_SIZE 65536

/* The input buffer grows beyond this only while it holds an oversized content header. */
#define INPUT_SIZE ((Size) 2 * RABBIT_FRAME_MAX + READ_SIZE)

/* The methods we receive hold a few short strings.  The limit bounds the library's recursion on others. */
#define MAX_METHOD_RECEIVED 4096

/* How long the other connections of the process may go unattended: half of the shortest heartbeat. */
#define WAIT_SLICE_MS 500

struct Transport
{
	int heartbeat_ms; /* 0: none */
	int64 sent_at;    /* by steady_ms() */
	int64 received_at;
	amqp_pool_t pool; /* of the last method decoded */
	Size start;       /* input[start..end) has not been parsed */
	Size end;
	Size capacity;
	char *input;
};

void
transport_start(BrokerConn *conn)
{
	Transport *transport = MemoryContextAllocZero(conn->context, sizeof(Transport));

	transport->capacity = INPUT_SIZE;
	transport->input = MemoryContextAlloc(conn->context, INPUT_SIZE);
	transport->heartbeat_ms = amqp_get_heartbeat(conn->rabbit) * 1000;
	transport->sent_at = transport->received_at = steady_ms();
	init_amqp_pool(&transport->pool, MAX_METHOD_RECEIVED);
	conn->transport = transport;
}

void
transport_release(BrokerConn *conn)
{
	if (conn->transport != NULL)
		empty_amqp_pool(&conn->transport->pool);
}

/* The result of send() or recv() as a byte count, 0 if it would block, or a negative AMQP_STATUS. */
static int
socket_result(ssize_t result)
{
	if (result >= 0)
		return result > 0 ? (int) result : AMQP_STATUS_CONNECTION_CLOSED;
	return errno == EAGAIN || errno == EINTR ? 0 : AMQP_STATUS_SOCKET_ERROR;
}

/* ---- waiting ---- */

short
transport_ready(BrokerConn *conn, short events)
{
	struct pollfd socket = {.fd = broker_socket(conn), .events = events};

	(void) poll(&socket, 1, 0);
	return socket.revents;
}

short
transport_wait(BrokerConn *conn, short events, int64 *deadline, const char *what)
{
	struct pollfd socket = {.fd = broker_socket(conn), .events = events};
	int64 begun = steady_ms();
	int64 now;

	conn_pump_others(conn);
	now = steady_ms();
	if (*deadline == 0)
		*deadline = now + conn->io_timeout_ms;
	else
		*deadline += now - begun; /* time spent on the others does not count */
	if (now >= *deadline)
	{
		(void) conn_check(conn, AMQP_STATUS_TIMEOUT, GUARD_TIMED_OUT, what);
		return 0;
	}

	/* The guard ends the wait of a process that is terminating, where interrupts are held off. */
	guard_begin(socket.fd, (int) (*deadline - now));
	(void) poll(&socket, 1, (int) Min(*deadline - now, WAIT_SLICE_MS));
	(void) conn_check(conn, AMQP_STATUS_OK, guard_end(), what);
	CHECK_FOR_INTERRUPTS();
	return socket.revents;
}

/* ---- sending ---- */

bool
transport_send(BrokerConn *conn, const char *data, Size len, const char *what)
{
	int64 deadline = 0;

	if (conn->mid_frame && !conn->hanging_up)
		conn_lost(conn, "sending a message was interrupted");
	if (conn->lost || conn->hanging_up)
		return false;

	/* Stays set if an interrupt leaves this function. */
	conn->mid_frame = true;
	while (len > 0 && !conn->lost)
	{
		int sent = transport_try_send(conn, data, len);

		if (sent > 0)
		{
			data += sent;
			len -= sent;
			deadline = 0;
		}
		else if (sent == 0)
			(void) transport_wait(conn, POLLOUT, &deadline, what);
		else
			conn_send_failed(conn, sent, what);
	}
	conn->mid_frame = false;
	conn->transport->sent_at = steady_ms();
	return !conn->lost;
}

int
transport_try_send(BrokerConn *conn, const char *data, Size len)
{
	if (conn->tls != NULL)
		return tls_write(conn, data, len);
	return socket_result(send(broker_socket(conn), data, len, MSG_NOSIGNAL | MSG_DONTWAIT));
}

void
transport_heartbeat(BrokerConn *conn)
{
	Transport *transport = conn->transport;
	char frame[RABBIT_FRAME_OVERHEAD];

	/* Behind a full socket it would only wait for a broker that is not reading. */
	if (transport->heartbeat_ms > 0 && steady_ms() - transport->sent_at >= transport->heartbeat_ms / 2 &&
	    transport_ready(conn, POLLOUT) != 0)
		(void) transport_send(conn, frame, frame_encode(frame, AMQP_FRAME_HEARTBEAT, 0, "", 0), "send a heartbeat");
}

/* ---- receiving ---- */

/* Fill in the payload of a frame.  A content header keeps its properties encoded, in `raw`. */
static int
decode_payload(Transport *transport, char *payload, Size len, amqp_frame_t *frame)
{
	switch (frame->frame_type)
	{
		case AMQP_FRAME_METHOD:
			if (len < 4 || len > MAX_METHOD_RECEIVED)
				return AMQP_STATUS_BAD_AMQP_DATA;
			recycle_amqp_pool(&transport->pool);
			frame->payload.method.id = big_endian_get(payload, 4);
			return amqp_decode_method(frame->payload.method.id, &transport->pool, (amqp_bytes_t){len - 4, payload + 4},
			                          &frame->payload.method.decoded);
		case AMQP_FRAME_HEADER:
			if (len < RABBIT_CONTENT_HEADER)
				return AMQP_STATUS_BAD_AMQP_DATA;
			frame->payload.properties.class_id = big_endian_get(payload, 2);
			frame->payload.properties.body_size = big_endian_get(payload + 4, 8);
			frame->payload.properties.raw =
			    (amqp_bytes_t){len - RABBIT_CONTENT_HEADER, payload + RABBIT_CONTENT_HEADER};
			return AMQP_STATUS_OK;
		default:
			frame->payload.body_fragment = (amqp_bytes_t){len, payload};
			return AMQP_STATUS_OK;
	}
}

/* Take a frame from the input buffer.  AMQP_STATUS_TIMEOUT: no whole frame is there. */
static int
parse_frame(Transport *transport, amqp_frame_t *frame)
{
	char *head = transport->input + transport->start;
	Size available = transport->end - transport->start;
	Size len;

	if (available < RABBIT_FRAME_HEAD)
		return AMQP_STATUS_TIMEOUT;
	len = big_endian_get(head + 3, 4);
	/* RabbitMQ never splits a content header, whatever size was agreed, and other protocols allow huge ones. */
	if (len > (head[0] == AMQP_FRAME_HEADER ? BROKER_MAX_BODY : 2 * (Size) RABBIT_FRAME_MAX))
		return AMQP_STATUS_BAD_AMQP_DATA;
	if (available < len + RABBIT_FRAME_OVERHEAD)
		return AMQP_STATUS_TIMEOUT;
	if ((uint8) head[RABBIT_FRAME_HEAD + len] != AMQP_FRAME_END)
		return AMQP_STATUS_BAD_AMQP_DATA;

	transport->start += len + RABBIT_FRAME_OVERHEAD;
	frame->frame_type = (uint8) head[0];
	frame->channel = big_endian_get(head + 1, 2);
	return decode_payload(transport, head + RABBIT_FRAME_HEAD, len, frame);
}

/* Drop what has been parsed, and leave room for one read.  The buffer follows what arrives, not what is announced. */
static void
make_room(Transport *transport)
{
	Size capacity = INPUT_SIZE;

	transport->end -= transport->start;
	if (transport->start > 0)
		memmove(transport->input, transport->input + transport->start, transport->end);
	transport->start = 0;

	while (capacity < transport->end + READ_SIZE)
		capacity *= 2;
	if (capacity != transport->capacity)
		transport->input = repalloc(transport->input, capacity);
	transport->capacity = capacity;
}

/* Append what the socket holds to the input buffer.  AMQP_STATUS_TIMEOUT: nothing. */
static int
read_input(BrokerConn *conn)
{
	Transport *transport = conn->transport;
	char *target;
	int got;

	make_room(transport);
	target = transport->input + transport->end;
	got = conn->tls != NULL ? tls_read(conn, target, READ_SIZE)
	                        : socket_result(recv(broker_socket(conn), target, READ_SIZE, MSG_DONTWAIT));
	if (got < 0)
		return got;
	if (got == 0)
		return transport->heartbeat_ms > 0 && (steady_ms() - transport->received_at) / 2 > transport->heartbeat_ms
		           ? AMQP_STATUS_HEARTBEAT_TIMEOUT
		           : AMQP_STATUS_TIMEOUT;
	transport->end += got;
	transport->received_at = steady_ms();
	return AMQP_STATUS_OK;
}

/* The next frame, without blocking.  AMQP_STATUS_TIMEOUT: there is none. */
static int
next_frame(BrokerConn *conn, bool may_read, amqp_frame_t *frame)
{
	struct timeval at_once = {0, 0};

	/* The library holds what arrived together with the end of the login. */
	if (amqp_frames_enqueued(conn->rabbit) || amqp_data_in_buffer(conn->rabbit))
		return amqp_simple_wait_frame_noblock(conn->rabbit, frame, &at_once);

	for (;;)
	{
		int status = parse_frame(conn->transport, frame);

		if (status != AMQP_STATUS_TIMEOUT || !may_read)
			return status;
		status = read_input(conn);
		if (status != AMQP_STATUS_OK)
			return status;
	}
}

bool
transport_next_frame(BrokerConn *conn, bool may_read, amqp_frame_t *frame)
{
	int status = next_frame(conn, may_read, frame);

	if (status >= 0 || status == AMQP_STATUS_TIMEOUT)
		return status >= 0;
	/* While hanging up, the failure to send is the one to report. */
	if (!conn->hanging_up)
		(void) conn_check(conn, status, GUARD_QUIET, "read from the broker");
	return false;
}
