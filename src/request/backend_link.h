/*
 * backend_link.h
 *		The broker connection of a backend, for SQL functions that wait for the broker.
 */
#ifndef ACEMQ_BACKEND_LINK_H
#define ACEMQ_BACKEND_LINK_H

#include "amqp/broker.h"
#include "base/backoff.h"
#include "base/compat.h"

#define CHANNEL_REQUEST    1 /* requests and their replies */
#define CHANNEL_PROBE      1 /* of the second connection, which makes no requests */
#define CHANNEL_DECLARE    2
#define CHANNEL_REPLAY     3
#define CHANNEL_FIRST_READ 4

typedef struct BackendLink BackendLink;
typedef void (*BackendLinkWork)(BackendLink *link, void *arg);

/*
 * Run `work` on the session's connection, connecting first if need be.  An
 * error closes the connection, so the broker requeues what was unacknowledged.
 * Raises AQ003 in a fenced database and AQ004 if there is no connection by
 * `deadline`, which may be DT_NOEND.  `work` may run user code that calls this again.
 */
extern void backend_link_run(BackendLinkWork work, void *arg, TimestampTz deadline);

/*
 * Call before work that publishes.  Waits while the broker still blocks a
 * connection that this session has given up; false if it does at `deadline`.
 */
[[nodiscard]] extern bool backend_link_await_unblocked(TimestampTz deadline);

/*
 * A second connection for the running work, which ends with it.  During an alarm
 * the broker stops reading a connection that publishes, and would not requeue what
 * that holds.  Returns `link` itself if the broker allows no further connection.
 */
extern BackendLink *backend_link_publisher(BackendLink *link);

extern BrokerConn *backend_link_conn(BackendLink *link);

/* The rest raise AQ004 when the connection is lost, and serve interrupts. */

extern void backend_link_open_channel(BackendLink *link, int channel);

/* Wait for input once and queue its events.  False: the deadline had passed. */
[[nodiscard]] extern bool backend_link_wait(BackendLink *link, TimestampTz deadline);

/* For `while (backend_link_pending(link, result = broker_...()))`: ends with BROKER_DONE or BROKER_DENIED. */
extern bool backend_link_pending(BackendLink *link, BrokerRequest result);

/* Publish as soon as possible.  BROKER_SENT, BROKER_REFUSED, or anything else if time ran out or the channel closed. */
[[nodiscard]] extern BrokerPublish backend_link_publish(BackendLink *link, int channel, const BrokerMessage *message,
                                                        uint64 token, TimestampTz deadline, BrokerError *error);

/* The name of the connection's reply queue, which is consumed on CHANNEL_REQUEST. */
extern const char *backend_link_reply_queue(BackendLink *link);

/* Raise AQ004: the connection is lost or blocked, or the broker does not answer. */
pg_noreturn extern void backend_link_fail(BackendLink *link);

/* In ereport(): the broker's reason as the detail, unless it names the broker user. */
extern int errdetail_broker(int code, const char *reason);

#endif /* ACEMQ_BACKEND_LINK_H */
