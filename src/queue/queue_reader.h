/*
 * queue_reader.h
 *		One pass over the messages that are ready in a queue.  Names are in UTF-8.
 */
#ifndef ACEMQ_QUEUE_READER_H
#define ACEMQ_QUEUE_READER_H

#include "request/backend_link.h"

#include "fmgr.h"

#include "message/received.h"

typedef struct QueueInfo
{
	uint32 messages; /* ready, as opposed to delivered and unacknowledged */
	uint32 consumers;
} QueueInfo;

/* An argument that names something in the broker, in UTF-8; NULL if it is null. */
extern const char *arg_broker_name(FunctionCallInfo fcinfo, int n, const char *name);

/* The first argument, `queue`, which must not be null or empty. */
extern const char *arg_queue(FunctionCallInfo fcinfo);

/* Raises 42704 if there is no such queue. */
extern QueueInfo queue_inspect(BackendLink *link, const char *queue);

typedef struct QueueReader QueueReader;

/* With `requeues`, the caller will leave messages in the queue: raises 42809 if a delivery limit could drop them. */
extern QueueReader *queue_reader_begin(BackendLink *link, const char *queue, bool requeues);

/* Raises 54000 at once if reading so many messages, and removing at most so many of them, would exceed the limit. */
extern void queue_reader_expect(const QueueReader *reader, int64 read, int64 removed);

/* Fetch at most `count` more messages, besides those already asked for. */
extern void queue_reader_allow(QueueReader *reader, int64 count);

/* The next message, to be freed by the caller; *message points into it.  NULL when all that were allowed have come. */
extern BrokerDelivery *queue_reader_next(QueueReader *reader, Received *message);

/* Free a message that the pass goes past, and that stays in the queue.  Raises 54000 if too many do. */
extern void queue_reader_keep(QueueReader *reader, BrokerDelivery *delivery);

/* Has the pass reached the end of the queue, or the depth that the queue had at its start? */
extern bool queue_reader_drained(const QueueReader *reader);

/* Remove these messages, given in the order read, from the queue.  All others read so far stay in it. */
extern void queue_reader_ack(QueueReader *reader, const uint64 *tags, int count);

/* Returns when the messages that stay are ready again. */
extern void queue_reader_end(QueueReader *reader);

#endif /* ACEMQ_QUEUE_READER_H */
