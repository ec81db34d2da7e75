/*
 * conditions.h
 *		What all consumers depend on, in one step of the receiver.
 */
#ifndef ACEMQ_CONDITIONS_H
#define ACEMQ_CONDITIONS_H

#include "amqp/broker.h"
#include "host/definitions.h"

typedef struct Conditions
{
	bool may_run;           /* in this database */
	BrokerConn *conn;       /* NULL: not connected */
	const char *obstacle;   /* why not, for either; in the database encoding */
	TimestampTz resumed_at; /* when consuming could last go on after a lost connection or a restart */
	bool standby_lost;      /* nothing can be acknowledged */
	bool declaring;         /* this process has yet to apply declarations */
} Conditions;

/* A stream reader's acknowledgements remove nothing, so they need no standby. */
static inline bool
lacks_standby(const ConsumerSpec *definition, const Conditions *conditions)
{
	return conditions->standby_lost && !definition->is_stream;
}

#endif /* ACEMQ_CONDITIONS_H */
