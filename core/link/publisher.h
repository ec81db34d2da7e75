/*
 * publisher.h
 *		Publishing with confirms over a link, for the relay and the scheduler.
 *
 * Each message that is sent gets exactly one outcome, whatever happens to its
 * channel or the connection.  The caller decides what follows from it.
 */
#ifndef ACEMQ_PUBLISHER_H
#define ACEMQ_PUBLISHER_H

#include "link.h"

#include "lib/ilist.h"

typedef struct Publisher Publisher;

/* A message in flight.  Callers only read it. */
typedef struct Publish
{
	dlist_node node;
	void *token;
	const char *exchange; /* the caller keeps both names until the outcome */
	const char *routing_key;
	int channel;
	TimestampTz sent_at;
	uint64 sent_upto; /* bytes sent on the connection, its own included */
	bool timed_out;
} Publish;

/* Callers rely on the order of the groups. */
typedef enum OutcomeKind
{
	/* The broker's answer to one message. */
	OUTCOME_CONFIRMED,
	OUTCOME_RETURNED,
	OUTCOME_NACKED, /* of several queues, one may have refused it and the others not */

	/* The broker closed its channel. */
	OUTCOME_CLOSED_CHANNEL, /* which it had for itself */
	OUTCOME_STALE_LOGIN,    /* the same with 403, maybe for an expired token: send it again after the reconnect */
	OUTCOME_SUSPECT,        /* which it shared; it may have arrived */

	/* The connection ends with the message in flight; it may have arrived.  OUTCOME_DISCONNECTED follows. */
	OUTCOME_ENDED_CONNECTION, /* the broker blames us, and no other message was in flight */
	OUTCOME_TIMED_OUT,
	OUTCOME_UNKNOWN,

	/* Not about a message: no token. */
	OUTCOME_DISCONNECTED,
	OUTCOME_EVENT /* any other event of the connection */
} OutcomeKind;

typedef struct Outcome
{
	OutcomeKind kind;
	void *token;
	TimestampTz sent_at;
	int code;          /* reply code of the return or the close, else 0 */
	const char *text;  /* its reason, until the next outcome; NULL if we hang up without one */
	bool newly_proven; /* the exchange may share the main channel from now on */
	bool lost;         /* OUTCOME_DISCONNECTED: it was not we who hung up */
	bool cause_found;  /* OUTCOME_DISCONNECTED: after OUTCOME_ENDED_CONNECTION */
	BrokerEvent event; /* OUTCOME_EVENT, and the broker's answer to a publish */
} Outcome;

/* Of an outcome with a token: may a queue have the message?  Only a return, or a refusal before routing, rules that out. */
extern bool outcome_may_have_arrived(const Outcome *outcome);

/* What the caller has against a message.  Either kind of doubt gets it a channel of its own. */
typedef enum Doubt
{
	DOUBT_NONE,
	DOUBT_MESSAGE,
	DOUBT_DESTINATION /* and only one message with its exchange and routing key is in flight */
} Doubt;

/*
 * It uses the main channel and `nprobes` channels from BROKER_CHANNEL_PROBE on.  The caller connects the link.
 * For `login_fresh_s` seconds after a 403 has caused a new login, another 403 is believed.
 */
extern Publisher *publisher_create(Link *link, int nprobes, int login_fresh_s);

/* Once per loop iteration: read from the broker.  Take the outcomes afterwards. */
extern void publisher_poll(Publisher *publisher);
extern bool publisher_next_outcome(Publisher *publisher, Outcome *outcome);
/* The connection ends as the outcomes are taken.  Without a reason it is closed politely, and nothing is logged. */
extern void publisher_hang_up(Publisher *publisher, const char *reason);

/* The broker refused a request of the caller's with this reply code: a new login or another node may help. */
extern void publisher_note_denial(Publisher *publisher, int code);
/* Since when messages time out or are nacked again and again, and none is confirmed; 0: they are not. */
extern TimestampTz publisher_unconfirmed_since(const Publisher *publisher);

/* The channel for such a message; 0: none is free now. */
extern int publisher_choose_channel(Publisher *publisher, const char *exchange, const char *routing_key, Doubt doubt);
/* As broker_publish(), except that an outcome follows BROKER_SENT only, and always. */
[[nodiscard]] extern BrokerPublish publisher_send(Publisher *publisher, int channel, const BrokerMessage *message,
                                                  void *token, BrokerError *error);

/* The exchange has taken a message, or was declared, since the main channel was opened. */
extern bool publisher_is_proven(Publisher *publisher, const char *exchange);
/* Note that it exists.  True if that is news. */
extern bool publisher_prove(Publisher *publisher, const char *exchange);

extern int publisher_in_flight(const Publisher *publisher);
/* The list of Publish, oldest first. */
extern dlist_head *publisher_publishes(Publisher *publisher);
/* Has it waited this long for its confirm, not counting a time when none could come? */
extern bool publisher_is_overdue(const Publisher *publisher, const Publish *publish, int64 ms);
/* The wait for confirms counts from now. */
extern void publisher_restart_timeouts(Publisher *publisher);

/* What to wait for; 0: no deadline. */
extern bool publisher_wants_write(const Publisher *publisher);
extern TimestampTz publisher_next_deadline(const Publisher *publisher);

/* The earlier of two deadlines, where 0 is none. */
static inline TimestampTz
earlier_deadline(TimestampTz a, TimestampTz b)
{
	return a == 0 || (b != 0 && b < a) ? b : a;
}

#endif /* ACEMQ_PUBLISHER_H */
