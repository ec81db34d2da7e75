/*
 * declaration_store.h
 *		Declarations as requests to the broker, and the answers back into the
 *		table.  Every function runs inside db_run().
 */
#ifndef ACEMQ_DECLARATION_STORE_H
#define ACEMQ_DECLARATION_STORE_H

#include "wire/wire_fields.h"

#include "nodes/pg_list.h"

typedef enum TopologyMethod
{
	TOPOLOGY_EXCHANGE,
	TOPOLOGY_QUEUE,
	TOPOLOGY_BIND,
	TOPOLOGY_UNBIND
} TopologyMethod;

/* All text is UTF-8.  A declaration may take several requests, which follow each other. */
typedef struct TopologyRequest
{
	TopologyMethod method;
	const char *revision; /* NULL: of no declaration */
	bool was_applied;
	const char *exchange;
	const char *exchange_type;
	const char *queue;
	bool to_exchange; /* of a binding: `queue` names an exchange */
	const char *routing_key;
	WireTable arguments;
	const char *error; /* why the broker refused it */
} TopologyRequest;

typedef struct TopologyPass
{
	MemoryContext context;
	bool refresh;     /* it includes the declarations that are applied */
	List *requests;   /* in the order to send them */
	bool has_pending; /* the relay waits for it */
	List *dropping;   /* names of all exchanges that drop unroutable messages */
} TopologyPass;

/* Fill an empty pass.  With `all`, every declaration becomes pending first. */
extern void declarations_load(TopologyPass *pass, bool all);
/* Store the answers of a finished pass. */
extern void declarations_record(const TopologyPass *pass);
extern bool declarations_any_pending(void);

#endif /* ACEMQ_DECLARATION_STORE_H */
