/*
 * conn_internal.h
 *		What the files of this folder share about a connection.
 *
 * May depend on: broker.h, rabbit.h, guard.h, window.h.
 */
#ifndef ACEMQ_CONN_INTERNAL_H
#define ACEMQ_CONN_INTERNAL_H

#include <time.h>

#include "broker.h"
#include "guard.h"
#include "port/pg_crc32c.h"
#include "rabbit.h"
#include "window.h"

/* The server's own macro names a dialect that clang does not know when gcc built the server. */
#define CHECKED_FORMAT(format_arg, first_arg) __attribute__((format(printf, format_arg, first_arg)))

/* For limits within one call, which hold while somebody sets the clock; the guard's go by the clock on the wall. */
static inline int64
steady_ms(void)
{
	struct timespec now;

	(void) clock_gettime(CLOCK_MONOTONIC, &now);
	return (int64) now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/*
 * What a return shows of a publish: destination, message id and body.  Not the
 * headers, of which the broker removes some and adds others.
 */
typedef struct ReturnKey
{
	pg_crc32c names;
	pg_crc32c body;
} ReturnKey;

static inline void
return_key_add_name(ReturnKey *key, const void *name, Size len)
{
	COMP_CRC32C(key->names, &len, sizeof(len));
	if (len > 0)
		COMP_CRC32C(key->names, name, len);
}

/* Never 0. */
static inline uint64
return_key_value(const ReturnKey *key)
{
	return Max(((uint64) key->names << 32) | key->body, 1);
}

static inline ReturnKey
return_key_begin(amqp_bytes_t exchange, amqp_bytes_t routing_key)
{
	ReturnKey key;

	INIT_CRC32C(key.names);
	INIT_CRC32C(key.body);
	return_key_add_name(&key, exchange.bytes, exchange.len);
	return_key_add_name(&key, routing_key.bytes, routing_key.len);
	return key;
}

/* A message that the broker gives back arrives in several frames; this is where we are in it. */
typedef enum ReturnStep
{
	RETURN_NONE,
	RETURN_WANTS_HEADER,
	RETURN_WANTS_BODY
} ReturnStep;

typedef struct ReturnInProgress
{
	ReturnStep step;
	int code;
	char text[ACEMQ_MAX_SHORTSTR + 1];
	ReturnKey key;
	uint64 body_left;
} ReturnInProgress;

/* So does one that it delivers. */
typedef enum DeliveryStep
{
	DELIVERY_NONE,
	DELIVERY_WANTS_HEADER,
	DELIVERY_WANTS_BODY
} DeliveryStep;

/*
 * A delivery tag as others see it names the opening of the channel too, so that
 * it means nothing on a later one.
 */
#define DELIVERY_TAG_BITS             48
#define DELIVERY_TAG_MAX              ((UINT64CONST(1) << DELIVERY_TAG_BITS) - 1)
#define DELIVERY_TAG(opening, number) (((uint64) (opening) << DELIVERY_TAG_BITS) | (number))
#define DELIVERY_TAG_OPENING(tag)     ((uint16) ((tag) >> DELIVERY_TAG_BITS))
#define DELIVERY_TAG_NUMBER(tag)      ((tag) &DELIVERY_TAG_MAX)

/* A channel that has consumed, and the delivery that is just arriving on it. */
typedef struct Consumption
{
	bool started; /* on this opening of the channel; deliveries may come */
	bool encoded;
	int empty_gets;
	Size max_body;
	Size budget;
	int count; /* of the deliveries handed out and not freed */
	Size held; /* memory of the deliveries handed out and not freed, also from before the channel was reopened */
	BrokerDelivery *large; /* the one that comes beside the budget */
	DeliveryStep step;
	BrokerDelivery *delivery;
	uint64 body_left;
} Consumption;

/* A request whose answer has not been fetched. */
typedef struct Question
{
	int channel;
	amqp_method_number_t answer; /* 0: there is no request */
	TimestampTz deadline;
	bool answered; /* what follows is valid */
	BrokerRequest result;
	BrokerDenial denial;
	uint32 messages; /* of a queue */
	uint32 consumers;
	TimestampTz asked_at;
	TimestampTz answered_at;
} Question;

typedef struct BrokerChannel
{
	bool open;
	bool closing;   /* we have closed it, and the broker has not answered yet */
	bool wanted;    /* to be opened as soon as the broker listens again */
	uint16 opening; /* which of the process's openings of a channel this is: see DELIVERY_TAG */
	Consumption consuming;
	Window window;
	WindowEntry *entries; /* memory of the window; kept when the channel closes */
	ReturnInProgress returning;
	bool independent;  /* see broker_open_independent_channel() */
	Question question; /* of such a channel */
} BrokerChannel;

typedef struct EventQueue
{
	MemoryContext context; /* of the queue itself */
	MemoryContext texts;   /* what event->text points to */
	BrokerEvent *items;    /* ring */
	int capacity;
	int head;
	int count;
} EventQueue;

typedef struct Transport Transport;

struct BrokerConn
{
	MemoryContext context; /* everything below, and this */
	MemoryContextCallback on_delete;
	BrokerConn *next;      /* of this process; see conn_pump_others() */
	MemoryContext scratch; /* of one publish */
	amqp_connection_state_t rabbit;
	Transport *transport;
	struct ssl_st *tls; /* NULL without TLS */
	bool fd_counted;    /* AcquireExternalFD() was called */

	int io_timeout_ms;
	char server_text[128];
	char vhost_identity[512];

	bool hanging_up; /* sending failed; only what the broker said before that is still read */
	bool lost;
	int lost_code; /* reply code of the broker's connection.close, or 0 */
	char lost_reason[ACEMQ_ERROR_TEXT];
	bool blocked;
	char blocked_reason[ACEMQ_MAX_SHORTSTR + 1];
	bool corked;
	bool mid_frame;       /* some but not all of a frame has been sent */
	bool mid_message;     /* some but not all of a message has been sent */
	Size sent_since_poll; /* bytes of messages since the socket was last found to take more */
	uint64 bytes_sent;    /* of messages, ever */
	char *buffer;         /* MESSAGE_START_MAX bytes, for the frames of a message */

	int deliveries;      /* complete and not freed */
	Size delivery_bytes; /* their memory */
	Size delivery_limit;

	EventQueue events;
	Question question;   /* of rpc_poll() */
	Question call;       /* of rpc_ask() */
	int64 round_trip_us; /* the shortest of those */
	int max_channel;
	int last_channel;                                /* the highest that has been used */
	BrokerChannel *channels[RABBIT_CHANNEL_MAX + 1]; /* NULL until its first use */
};

/* ---- conn.c ---- */

/* Mark the connection as lost, with the reason, and queue the event; only the first call counts. */
extern void conn_lost(BrokerConn *conn, const char *format, ...) CHECKED_FORMAT(2, 3);

/* The same by its connection.close, which is answered. */
extern void conn_closed_by_broker(BrokerConn *conn, const amqp_connection_close_t *method);

/*
 * After a guarded call: false, and the connection is lost, if it failed or the
 * guard fired.  `what` completes "could not ...".
 */
extern bool conn_check(BrokerConn *conn, int status, GuardOutcome outcome, const char *what);

/* Lose the connection after a failure to send: if the broker has said why it hung up, that is the reason. */
extern void conn_send_failed(BrokerConn *conn, int status, const char *what);

/* The same words without a connection to mark. */
extern void conn_describe_failure(char *text, Size size, int status, GuardOutcome outcome, const char *what,
                                  int timeout_ms);

/* Send one method, then serve interrupts.  False: lost. */
extern bool conn_send_method(BrokerConn *conn, int channel, amqp_method_number_t id, void *method, const char *what);

/* NULL for a number that has not been used. */
extern BrokerChannel *conn_channel(BrokerConn *conn, int channel);

/* False, and lost, if something has been sent by half, or if it was lost before: nothing may follow on this socket. */
extern bool conn_may_send(BrokerConn *conn);

/*
 * Pump all other connections of this process, for one that is kept busy longer
 * than heartbeats may stay away.  May take io_timeout where one of them hangs.
 */
extern void conn_pump_others(BrokerConn *conn);

/* ---- transport.c ---- */

/* Take over the socket after the login. */
extern void transport_start(BrokerConn *conn);
extern void transport_release(BrokerConn *conn);

/* Which of the poll() `events` the socket is ready for now. */
extern short transport_ready(BrokerConn *conn, short events);

/*
 * The same after a short wait.  The connection is lost when io_timeout has
 * passed since the first of a series of calls, at which *deadline is 0.
 */
extern short transport_wait(BrokerConn *conn, short events, int64 *deadline, const char *what);

/* Send whole frames.  Nothing is read meanwhile.  False: lost. */
extern bool transport_send(BrokerConn *conn, const char *data, Size len, const char *what);

/* One attempt: the bytes sent, 0 if it would block, or a negative AMQP_STATUS. */
extern int transport_try_send(BrokerConn *conn, const char *data, Size len);

/* Send a heartbeat if one is due. */
extern void transport_heartbeat(BrokerConn *conn);

/* The next frame, valid until the next call; without `may_read`, only one that is buffered.  False: none, or lost. */
extern bool transport_next_frame(BrokerConn *conn, bool may_read, amqp_frame_t *frame);

/* ---- rpc.c ---- */

typedef struct Rpc
{
	amqp_method_number_t request; /* 0: it has been sent already */
	void *method;
	amqp_method_number_t answer;
	const char *what; /* completes "could not ..." */

	/* For rpc_poll(): a method without an answer of its own that is sent first, or NULL. */
	const struct Rpc *before;
} Rpc;

/*
 * Ask and wait for the answer, at most io_timeout.  BROKER_DENIED: the broker
 * closed the channel instead, which has been answered and noted, and *denial
 * says why.  Frames that came after the answer stay buffered, where no socket
 * event would announce them: pump_frames() has to follow.
 */
extern BrokerRequest rpc_ask(BrokerConn *conn, int channel, const Rpc *rpc, BrokerDenial *denial);

/* The same on an open channel of a connection that is not blocked, pump_frames() included. */
extern BrokerRequest rpc_request(BrokerConn *conn, int channel, const Rpc *rpc, BrokerDenial *denial);

/* Ask, and be told BROKER_PENDING until the pump has found the answer. */
extern BrokerRequest rpc_poll(BrokerConn *conn, int channel, const Rpc *rpc, BrokerDenial *denial);

/* For the pump: is it, or a channel.close, the answer that is waited for? */
extern bool rpc_take_answer(BrokerConn *conn, int channel, const amqp_method_t *method);

/* Too long a name and the like: *denial without a code. */
extern BrokerRequest rpc_refuse(BrokerDenial *denial, const char *problem);

/* Set the arguments of a method, valid until the next request or publish.  NULL, or why they cannot be sent. */
extern const char *rpc_arguments(BrokerConn *conn, const WireTable *arguments, amqp_table_t *table);

/* ---- channel.c ---- */

extern void channel_open_wanted(BrokerConn *conn);

/*
 * The broker has closed it: answer, and mark it.  With `announce`, or if
 * publishes were in flight, an event tells of it.
 */
extern void channel_closed_by_broker(BrokerConn *conn, int channel, const amqp_channel_close_t *method, bool announce);

/* ---- consume.c ---- */

extern void delivery_begin(BrokerConn *conn, int channel, const amqp_basic_deliver_t *method);
extern void delivery_header(BrokerConn *conn, int channel, const amqp_frame_t *frame);
extern void delivery_body(BrokerConn *conn, int channel, const amqp_frame_t *frame);

/* The channel is gone: what has arrived of it by half goes too. */
extern void delivery_drop(BrokerConn *conn, int channel);

extern void consumer_cancelled(BrokerConn *conn, int channel, const amqp_basic_cancel_t *method);

/* ---- pump.c ---- */

extern void events_init(EventQueue *queue, MemoryContext parent);

/* Append an event, the text copied, and return it for the rest to be filled in; valid until the next call. */
extern BrokerEvent *events_push(EventQueue *queue, BrokerEventKind kind, int channel, const char *text);

extern bool events_next(EventQueue *queue, BrokerEvent *event);

/* Read and handle every frame that is there; inside rpc_ask(), up to its answer. */
extern void pump_frames(BrokerConn *conn);

/* ---- dial.c, tls.c: the first step of broker_connect(); false with *error filled ---- */

extern bool broker_dial_tcp(BrokerConn *conn, const BrokerEndpoint *endpoint, const BrokerOptions *options,
                            BrokerError *error);
extern bool broker_dial_tls(BrokerConn *conn, const BrokerEndpoint *endpoint, const BrokerOptions *options,
                            BrokerError *error);

/* Without blocking; results as of transport_try_send(). */
extern int tls_read(BrokerConn *conn, char *data, Size len);
extern int tls_write(BrokerConn *conn, const char *data, Size len);

/* Fill *error; returns false, so that a step can end with it. */
extern bool broker_fail(BrokerError *error, BrokerFailure kind, const char *format, ...) CHECKED_FORMAT(3, 4);

/* The reason of the last failed OpenSSL call, or "". */
extern const char *broker_tls_reason(void);

#endif /* ACEMQ_CONN_INTERNAL_H */
