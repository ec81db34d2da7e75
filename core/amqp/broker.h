/*
 * broker.h
 *		The broker client: everything the rest of the extension may know of
 *		RabbitMQ.  Connection, channels, publish with confirms, events.
 *
 * The client knows no row and no transaction; a caller gives each publish an
 * opaque token and gets it back with the outcome.  Only files of this folder
 * include librabbitmq.  No function here raises an ERROR on what the network
 * does: it reports it.  CHECK_FOR_INTERRUPTS is served between frames, so a
 * termination request may leave any of these functions by ereport(FATAL).
 *
 * Every call that can block runs under the guard (guard.h): one frame, one RPC
 * or one handshake step takes at most io_timeout (connect_timeout), after which
 * the socket is shut down and the connection is reported lost.
 *
 * May depend on: src/ (wire_fields.h, broker_url.h), librabbitmq.
 */
#ifndef ACEMQ_BROKER_H
#define ACEMQ_BROKER_H

#include "config/broker_url.h"
#include "config/link_options.h"
#include "wire/properties.h"

#include "datatype/timestamp.h"

typedef struct BrokerConn BrokerConn;

/* Reply codes of a close (AMQP 0-9-1, section 1.1). */
#define BROKER_REPLY_FORCED         320
#define BROKER_REPLY_ACCESS_REFUSED 403
#define BROKER_REPLY_NOT_FOUND      404
#define BROKER_REPLY_PRECONDITION   406
#define BROKER_REPLY_NOT_ALLOWED    530

/* RabbitMQ cannot be configured to take a larger body. */
#define BROKER_MAX_BODY ((Size) 512 * 1024 * 1024)

/* The pseudo-queue of RabbitMQ's direct reply-to. */
#define BROKER_DIRECT_REPLY_TO "amq.rabbitmq.reply-to"

/* Call once per process, before the first connect and after signal handlers are installed. */
extern void broker_process_init(void);

/*
 * The same for a process that runs SQL: a query cancel ends a blocked call too.
 * A connection that an ERROR has left a call of must not be used again.
 */
extern void broker_backend_init(void);

/* From the SIGTERM handler, before die(): gets a blocked call out.  Async-signal-safe. */
extern void broker_kick(void);

/*
 * Connect and log in with capabilities (connection.blocked,
 * consumer_cancel_notify, publisher_confirms, basic.nack).  NULL on failure
 * with *error filled.  The connection owns a memory context under `parent`;
 * deleting that context closes the socket (no goodbye).
 */
extern BrokerConn *broker_connect(MemoryContext parent, const BrokerEndpoint *endpoint, const BrokerOptions *options,
                                  BrokerError *error);

/* Say goodbye if `politely` (at most one second), free everything. */
extern void broker_disconnect(BrokerConn *conn, bool politely);

extern pgsocket broker_socket(BrokerConn *conn);
extern bool broker_is_lost(BrokerConn *conn);
extern const char *broker_lost_reason(BrokerConn *conn); /* "" while it is not lost */
/* Reply code of the broker's connection.close; 0: it is not lost, or was without one. */
extern int broker_lost_code(BrokerConn *conn);
/* Did the broker end it for what it takes for our fault, so that a message may have been the cause? */
extern bool broker_blames_us(int lost_code);
extern bool broker_is_blocked(BrokerConn *conn);
extern const char *broker_blocked_reason(BrokerConn *conn); /* "" while it is not blocked */
extern const char *broker_server_text(BrokerConn *conn);    /* "RabbitMQ 3.10.8" */
/* The cluster's name and the virtual host: the same through every node and address of a broker. */
extern const char *broker_vhost_identity(BrokerConn *conn);

/* The caller numbers its channels, from 1 to broker_max_channel(). */
#define BROKER_CHANNEL_MAIN  1 /* pipelined publishes */
#define BROKER_CHANNEL_PROBE 2 /* one at a time: suspects and retries; its death harms nobody else */
/* Of a connection that consumes: */
#define BROKER_CHANNEL_CONSUME  6
#define BROKER_CHANNEL_TOPOLOGY 7
#define BROKER_MAX_CHANNEL      7 /* the highest of the fixed numbers */

/* As agreed with the broker; 2047 by default. */
extern int broker_max_channel(BrokerConn *conn);

/* The lowest number from `first` on that is neither open nor opening nor closing; 0: there is none. */
extern int broker_unused_channel(BrokerConn *conn, int first);

/*
 * channel.open + confirm.select; also after the broker closed it.  False:
 * connection lost.  While the connection is blocked it is only noted: the
 * channel opens in the broker_pump() that hears of the end.  May queue events.
 */
extern bool broker_open_channel(BrokerConn *conn, int channel);
extern bool broker_channel_is_open(BrokerConn *conn, int channel);

/*
 * Open an unused channel for consuming, without waiting.  Its requests, including
 * broker_consume(), are BROKER_PENDING for as long as they take, beside those of
 * other channels, so a slow queue never costs the connection.  False: lost.
 */
extern bool broker_open_independent_channel(BrokerConn *conn, int channel);

/*
 * Close a channel without waiting; the broker requeues its unacknowledged
 * deliveries.  Events that are queued already still come, and deliveries must
 * still be freed.  False: connection lost.
 */
extern bool broker_close_channel(BrokerConn *conn, int channel);
/* Wait for the broker's answer to that, at most io_timeout. */
extern bool broker_await_closed(BrokerConn *conn, int channel);

/* Properties of a received message.  Unlike those that we make, they can hold any bytes, also a zero. */
typedef struct BrokerIds
{
	WireBytes message_id;
	WireBytes correlation_id;
	WireBytes reply_to;
} BrokerIds;

typedef struct BrokerMessage
{
	/* all UTF-8, zero-terminated */
	const char *exchange;
	const char *routing_key;
	const char *message_id;
	const char *content_type; /* NULL: absent */
	const char *reply_to;     /* NULL: absent */
	const char *expiration;   /* NULL: absent; goes out as it is */
	int priority;             /* -1: absent */
	bool persistent;
	const WireTable *headers;
	const char *body;
	Size body_len;
	const char *correlation_id; /* NULL: absent */
	const BrokerIds *forwarded; /* if set, sent in place of message_id, correlation_id and reply_to */
	WireBytes properties;       /* if present, sent as they are in place of every property and header above */
	bool not_mandatory;         /* the broker confirms it even if no queue takes it */
} BrokerMessage;

typedef enum BrokerPublish
{
	BROKER_SENT,        /* in the window: exactly one outcome event with this token will follow */
	BROKER_WOULD_BLOCK, /* socket not writable, channel not open, or blocked: nothing was sent, try later */
	BROKER_AMBIGUOUS, /* its return would look like that of another in flight: nothing was sent, try after an outcome */
	BROKER_REFUSED, /* this message cannot be sent (name too long, headers over a frame): nothing was sent, *error says why */
	BROKER_LOST /* connection is gone, maybe after the last byte; an outcome for this token may have been put among the events */
} BrokerPublish;

/*
 * While others are in flight, incoming frames have to be
 * pumped before a batch of these.  A message of one body frame goes out with one
 * system call, so corking matters for batches only.
 *
 * While it waits for a slow line, the process's other connections are pumped:
 * what came is among their events, and the process's latch is set.
 */
extern BrokerPublish broker_publish(BrokerConn *conn, int channel, const BrokerMessage *message, uint64 token,
                                    BrokerError *error);

/*
 * Put around a batch of publishes: lets the kernel send full segments instead
 * of a packet per frame.  A request among them, the opening of a channel, is
 * not held back.
 */
extern void broker_cork(BrokerConn *conn);
extern void broker_uncork(BrokerConn *conn);

/*
 * Bytes of messages sent on this connection so far, and how many of them the
 * other side has at least taken: the difference waits in our kernel, for a
 * while on a slow line.
 */
extern uint64 broker_bytes_sent(BrokerConn *conn);
extern uint64 broker_bytes_taken(BrokerConn *conn);

extern int broker_in_flight(BrokerConn *conn, int channel);

typedef enum BrokerEventKind
{
	BROKER_EVENT_CONFIRMED, /* token: acked and not returned */
	BROKER_EVENT_NACKED,    /* token */
	BROKER_EVENT_RETURNED,  /* token, code, text: comes once, in place of the confirm that follows on the wire */
	BROKER_EVENT_UNSETTLED, /* token: was in flight on a channel that the broker closed; one per token, after CHANNEL_CLOSED */
	BROKER_EVENT_CHANNEL_CLOSED, /* channel, code, text; close-ok has been sent; window of the channel is empty after its UNSETTLED events */
	BROKER_EVENT_BLOCKED, /* text */
	BROKER_EVENT_UNBLOCKED,
	BROKER_EVENT_DELIVERY, /* channel, delivery: yours, see broker_delivery_free() */
	BROKER_EVENT_CONSUMER_CANCELLED, /* channel: the queue was deleted, or its node went; deliveries still unsettled may be settled */
	BROKER_EVENT_LOST /* code as broker_lost_code(), text; last event of a connection.  All tokens still out are unknown */
} BrokerEventKind;

typedef struct BrokerDelivery BrokerDelivery;

typedef struct BrokerEvent
{
	BrokerEventKind kind;
	int channel;
	uint64 token;
	TimestampTz sent_at;     /* of the publish, for outcome events */
	TimestampTz answered_at; /* when a confirm or nack was read */
	int code;
	const char *text;         /* valid until the next broker_pump(); cleaned to valid UTF-8, at most ACEMQ_ERROR_TEXT */
	BrokerDelivery *delivery; /* NULL except in BROKER_EVENT_DELIVERY */
} BrokerEvent;

/*
 * Read every frame that is there without blocking, send heartbeats that are
 * due, queue events.  Has to be called at least every heartbeat / 2.
 */
extern void broker_pump(BrokerConn *conn);
/* Keep all connections alive during a long wait for something else.  Sets the latch if there are events. */
extern void broker_keep_alive(void);

/* Next queued event; false when there is none. */
extern bool broker_next_event(BrokerConn *conn, BrokerEvent *event);

/* ---- topology: requests that the broker answers when it comes to it ---- */

typedef enum BrokerRequest
{
	BROKER_DONE,
	BROKER_DENIED, /* the broker closed the channel: *error->text says why ("406 PRECONDITION_FAILED - ..."), *code its number */
	BROKER_REQUEST_BLOCKED, /* the connection is blocked or the channel is not open: not asked, try later */
	BROKER_REQUEST_LOST,    /* connection lost, also because no answer came in time */
	BROKER_PENDING          /* asked: the same call again, with the same arguments, after the next broker_pump() */
} BrokerRequest;

typedef struct BrokerDenial
{
	int code; /* reply code of the channel.close; 0: not asked, a name is too long or so; the channel is still open */
	char text[ACEMQ_ERROR_TEXT];
} BrokerDenial;

/*
 * Durable, neither exclusive nor auto-delete nor internal.  `arguments` may be
 * NULL.  Declaring what is there already with the same arguments changes
 * nothing; with others it is denied with 406.  A denial closes that channel and
 * nothing else (it is followed by no CHANNEL_CLOSED event unless publishes were
 * in flight on it); open it again.  Not on a channel that publishes or consumes.
 * Nobody waits: a queue that is busy, with thousands of messages that expire in
 * it or because it hangs, answers when it can.  One request at a time.
 */
extern BrokerRequest broker_declare_exchange(BrokerConn *conn, int channel, const char *name, const char *type,
                                             const WireTable *arguments, BrokerDenial *denial);
extern BrokerRequest broker_declare_queue(BrokerConn *conn, int channel, const char *name, const WireTable *arguments,
                                          BrokerDenial *denial);

/* As broker_declare_exchange(), but not durable. */
extern BrokerRequest broker_declare_transient_exchange(BrokerConn *conn, int channel, const char *name,
                                                       const char *type, const WireTable *arguments,
                                                       BrokerDenial *denial);

/* As broker_declare_queue(), but it does not wait for an existing queue that hangs or whose node is down. */
extern BrokerRequest broker_ensure_queue(BrokerConn *conn, int channel, const char *name, const WireTable *arguments,
                                         BrokerDenial *denial);

/* Passive declares: denied with 404 if it is not there.  Neither waits for a queue that hangs. */
extern BrokerRequest broker_find_exchange(BrokerConn *conn, int channel, const char *name, BrokerDenial *denial);
extern BrokerRequest broker_find_queue(BrokerConn *conn, int channel, const char *name, BrokerDenial *denial);

typedef struct BrokerBinding
{
	const char *queue;
	const char *exchange;
	const char *routing_key;
	const WireTable *arguments; /* may be NULL */
	bool to_exchange;           /* `queue` names an exchange */
} BrokerBinding;

extern BrokerRequest broker_bind(BrokerConn *conn, int channel, const BrokerBinding *binding, BrokerDenial *denial);
extern BrokerRequest broker_unbind(BrokerConn *conn, int channel, const BrokerBinding *binding, BrokerDenial *denial);

/* Passive declare: is it there (404 if not), and how many consumers has it? */
extern BrokerRequest broker_inspect_queue(BrokerConn *conn, int channel, const char *name, uint32 *consumers,
                                          BrokerDenial *denial);
/* After that: how many messages were ready in it. */
extern uint32 broker_inspected_messages(BrokerConn *conn, int channel);
/* And how long it took until the answer was read, which may be long before it is polled for. */
extern int64 broker_inspection_us(BrokerConn *conn, int channel);
/* The broker reports zeros for a quorum queue that does not answer within 250 ms.  May these counts be such? */
extern bool broker_inspection_is_doubtful(BrokerConn *conn, int channel);

/* A transient queue that ends with this connection. */
extern BrokerRequest broker_declare_exclusive_queue(BrokerConn *conn, int channel, const char *name,
                                                    BrokerDenial *denial);

/* When the pending request, if there is one, is given up and the connection with it; 0: none. */
extern TimestampTz broker_request_deadline(BrokerConn *conn);

/* ---- consuming ---- */

typedef struct BrokerConsumer
{
	const char *queue;
	const char *tag;
	uint16 prefetch;
	Size max_body;    /* a longer body is not kept: BROKER_DELIVERY_TOO_LONG */
	Size body_budget; /* memory of deliveries not freed, without a large one; what goes beyond it is OVER_BUDGET */
	bool exclusive;
	const WireTable *arguments; /* such as x-stream-offset; may be NULL */
	bool no_ack;                /* the broker expects no acknowledgements */

	/*
	 * Deliveries carry encoded properties only: content_type to headers are not
	 * filled in, and none is UNREADABLE or OVER_BUDGET.  body_budget is ignored;
	 * see broker_limit_deliveries().
	 */
	bool encoded;
} BrokerConsumer;

/*
 * basic.qos + basic.consume with manual acknowledgement.  One consumer a
 * channel.  A denial closes the channel, as
 * above.  Of a consumer that was cancelled the queue may be consumed again on
 * the same channel.
 */
extern BrokerRequest broker_consume(BrokerConn *conn, int channel, const BrokerConsumer *consumer,
                                    BrokerDenial *denial);

/*
 * No more of that consumer; what it has may still be settled.  Nobody answers,
 * and another one of that name may be asked for at once.
 */
extern bool broker_cancel_consumer(BrokerConn *conn, int channel, const char *tag);

/*
 * basic.get, without waiting, on a channel that has no consumer.  The answer is
 * a delivery with encoded properties, or counts as an empty get.
 */
extern void broker_get(BrokerConn *conn, int channel, const char *queue);
/* How many have found the queue empty since the last call. */
extern int broker_take_empty_gets(BrokerConn *conn, int channel);

typedef enum BrokerDeliveryState
{
	BROKER_DELIVERY_WHOLE,
	BROKER_DELIVERY_TOO_LONG,    /* body NULL; everything else is there */
	BROKER_DELIVERY_OVER_BUDGET, /* body NULL: requeue it when there is room again */
	BROKER_DELIVERY_UNREADABLE /* headers malformed or nested deeper than ACEMQ_MAX_HEADER_DEPTH; body NULL, headers empty */
} BrokerDeliveryState;

/* All memory is the delivery's own, in a context under the connection's: it ends with the connection at the latest. */
struct BrokerDelivery
{
	MemoryContext context;
	Size memory; /* its share of the budget */
	Size wanted; /* what headers and body take; of one over the budget, what there was no room for */
	bool large;  /* that is most of the budget, or more: it comes beside that, one at a time */
	BrokerDeliveryState state;
	int channel;
	uint64 tag; /* for broker_ack() and broker_reject(); unlike any other of this process */
	bool redelivered;
	WireBytes exchange; /* it came through */
	WireBytes routing_key;
	BrokerIds ids;
	int priority; /* -1: absent */
	bool persistent;
	WireTable headers; /* as received, every kind; broker_publish() sends them as the same bytes */
	const char *body;  /* not terminated; not NULL if whole, even if it is empty */
	Size body_len;
	WireBytes properties; /* encoded, exactly as received */
};

/*
 * Bound the memory of deliveries.  While those not yet freed hold `bytes` or
 * more, broker_pump() only sends heartbeats, and the rest waits in the socket.
 * While broker_wants_input() is false, do not wait for the socket to be
 * readable; call broker_pump() after freeing deliveries.  Opening a channel and
 * starting a consumer read past the limit to find their answer.  0: no limit.
 */
extern void broker_limit_deliveries(BrokerConn *conn, Size bytes);
extern bool broker_wants_input(BrokerConn *conn);

/* Does not settle it. */
extern void broker_delivery_free(BrokerConn *conn, BrokerDelivery *delivery);
/* Of one that is whole: from now on it is over the budget. */
extern void broker_delivery_drop_body(BrokerConn *conn, BrokerDelivery *delivery);

/* False: the connection is lost (the broker will deliver it again).  Does nothing on a channel that is not the one it came on any more. */
extern bool broker_ack(BrokerConn *conn, int channel, uint64 tag);
extern bool broker_reject(BrokerConn *conn, int channel, uint64 tag, bool requeue);

/* The same for every unsettled delivery of the channel up to `tag`, which must itself be unsettled. */
extern bool broker_ack_through(BrokerConn *conn, int channel, uint64 tag);
extern bool broker_requeue_through(BrokerConn *conn, int channel, uint64 tag);

#endif /* ACEMQ_BROKER_H */
