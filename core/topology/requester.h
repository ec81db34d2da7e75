/*
 * requester.h
 *		Send the applier's requests to the broker, one at a time.
 */
#ifndef ACEMQ_TOPOLOGY_REQUESTER_H
#define ACEMQ_TOPOLOGY_REQUESTER_H

#include "host/declaration_store.h"
#include "link/link.h"

typedef enum RequestState
{
	REQUEST_WAITS,   /* for a connection or for the answer: call again with the same request */
	REQUEST_DONE,    /* the broker has applied it */
	REQUEST_REFUSED, /* see *reason */
	REQUEST_LOST,    /* there will be no answer: see *reason */
	REQUEST_IN_USE,  /* to METHOD_LOOK: the queue has a consumer, or may have one */
	REQUEST_EMPTY,   /* to METHOD_EXPECT_MESSAGE: the queue has none */
	REQUEST_UNSAFE   /* not sent or given up, because it could close or block a connection */
} RequestState;

/* Returns its own link, which the caller configures and closes when it is idle. */
extern Link *requester_init(MemoryContext parent, AcemqSlot *slot);

/* `urgent`: messages wait for the request.  *reason lasts until the next call. */
extern RequestState requester_poll(const TopologyRequest *request, bool urgent, const char **reason);
/* When the unanswered request was sent; 0: there is none. */
extern TimestampTz requester_sent_at(void);
/* Stop waiting for it.  The broker may still apply it. */
extern void requester_give_up(void);
/* Was the unanswered request sent on a connection of the relay that has ended since? */
extern bool requester_lost_borrowed(void);
/* Test the relay's open connection, for up to acemq.io_timeout.  If it gets no answer, it is lost. */
extern bool requester_relay_is_alive(void);

#endif /* ACEMQ_TOPOLOGY_REQUESTER_H */
