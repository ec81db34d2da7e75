/*
 * link.h
 *		A connection of the worker to the broker: which endpoint, when to try
 *		again, which password; and the worker's one wrapper around core/amqp.
 *
 * The relay has one and the scheduler has one: a connection that the broker
 * has blocked because it publishes must not keep the other from what it does.
 *
 * Every call here that may touch the network first makes sure that no
 * transaction is open: in production too, it is one comparison.
 *
 * Broker column: knows no row.
 * May depend on: core/amqp/broker.h, src/config/guc.h, src/shmem/shmem.h.
 */
#ifndef ACEMQ_LINK_H
#define ACEMQ_LINK_H

#include "amqp/broker.h"

#include "stats/slot.h"

typedef struct Link Link;

/* Whose connection it is: its name at the broker, and where its troubles are shown.  The most important comes first. */
typedef enum LinkRole
{
	LINK_RELAY,     /* broker, last_error, reconnects of acemq.status */
	LINK_TOPOLOGY,  /* link_problem() only */
	LINK_RECEIVER,  /* link_problem() only */
	LINK_SCHEDULER, /* scheduler_problem */
	LINK_DEPTHS     /* link_problem() only */
} LinkRole;

extern Link *link_create(MemoryContext parent, AcemqSlot *slot, LinkRole role);
extern Link *link_of_relay(void);

typedef enum LinkLimit
{
	LINK_LIMIT_NONE,
	LINK_LIMIT_CONNECTIONS,
	LINK_LIMIT_CHANNELS
} LinkLimit;

/* Which limit of the broker refused or ended the last connection. */
extern LinkLimit link_limit(Link *link);
/* End a less important connection of this process.  At a limit, every link but the topology's does so by itself. */
extern void link_make_room(Link *link);

/* Is there anything to connect to? */
extern bool link_has_endpoint(Link *link);

/* Connect if it is time to.  True when connected, also if it was before. */
extern bool link_ensure(Link *link, TimestampTz now);
/* The connection, NULL when there is none. */
extern BrokerConn *link_conn(Link *link);
/* Its socket, PGINVALID_SOCKET when there is none. */
extern pgsocket link_socket(Link *link);
/* There is one, and the broker takes messages. */
extern bool link_takes_messages(Link *link);
/* When the next attempt to connect is due; 0: connected, or nothing to connect to. */
extern TimestampTz link_next_try_at(Link *link);
/* Give up the connection: it was lost, or we do not want it any more.  `reason` is logged unless NULL. */
extern void link_drop(Link *link, const char *reason, bool politely);
/* After that: so many in a row were lost before they were of any use, this one included. */
extern void link_back_off(Link *link, int losses);
/* After link_drop(): try the next URL of the list first.  False if there is no other. */
extern bool link_next_endpoint(Link *link);
/* Has the relay moved to another URL since this link last tried to connect?  Then that one is tried next. */
extern bool link_follow_relay(Link *link);
/* Why the last attempt failed or the connection was dropped; "" once connected. */
extern const char *link_problem(Link *link);
/* When the last attempt to connect began. */
extern TimestampTz link_tried_at(Link *link);
/* After a reload: would a new connection be made differently?  Then drop the old one before rereading. */
extern bool link_settings_changed(Link *link);
extern void link_reread_settings(Link *link);
/* Somebody waits for us: try to connect now, whatever the last try said, but not more often than about once a second. */
extern void link_try_now(Link *link);

/* An ERROR if a transaction is open; `what` says what it would have been open for. */
extern void link_require_no_transaction(const char *what);

extern void link_pump(Link *link);
extern bool link_open_channel(Link *link, int channel);
extern BrokerPublish link_publish(Link *link, int channel, const BrokerMessage *message, uint64 token,
                                  BrokerError *error);

/* ---- topology and consuming; broker.h says what they do ---- */

extern BrokerRequest link_declare_exchange(Link *link, int channel, const char *name, const char *type,
                                           BrokerDenial *denial);
extern BrokerRequest link_declare_queue(Link *link, int channel, const char *name, const WireTable *arguments,
                                        BrokerDenial *denial);
extern BrokerRequest link_bind_queue(Link *link, int channel, const char *queue, const char *exchange,
                                     const char *routing_key, BrokerDenial *denial);
extern BrokerRequest link_inspect_queue(Link *link, int channel, const char *name, uint32 *consumers,
                                        BrokerDenial *denial);
extern BrokerRequest link_consume(Link *link, int channel, const BrokerConsumer *consumer, BrokerDenial *denial);
extern bool link_cancel_consumer(Link *link, int channel, const char *tag);
extern bool link_ack(Link *link, int channel, uint64 tag);
extern bool link_reject(Link *link, int channel, uint64 tag, bool requeue);

#endif /* ACEMQ_LINK_H */
