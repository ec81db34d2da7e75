/*
 * declaration_store.h
 *		How the applier reaches the database.
 *
 * Implemented by bgworker/topology/declaration_store.c for the extension,
 * and by managed/topology/declaration_store.c for acemq-relay.
 * Both call the functions of sql/common/topology/applier.sql.
 */
#ifndef ACEMQ_DECLARATION_STORE_H
#define ACEMQ_DECLARATION_STORE_H

#include "wire/wire_fields.h"

/* What a request asks of the broker.  ask() in requester.c sends it. */
typedef enum TopologyMethod
{
	METHOD_EXCHANGE,           /* declare it */
	METHOD_TRANSIENT_EXCHANGE, /* the same, but it is not durable */
	METHOD_QUEUE,
	METHOD_BIND,
	METHOD_UNBIND,
	METHOD_UNBIND_UNUSED,       /* only if the queue has no consumer: see unused.c */
	METHOD_UNBIND_UNUSED_LATER, /* the same, once an ordered consumer has had time to subscribe */
	METHOD_LOOK,                /* whether a queue has a consumer */
	METHOD_FIND_EXCHANGE,       /* these two look for a witness: see broker_loss.sql */
	METHOD_FIND_QUEUE,
	METHOD_EXPECT_EXCHANGE, /* these three look for what must not be lost: see expected.sql */
	METHOD_EXPECT_QUEUE,
	METHOD_EXPECT_MESSAGE,
	METHOD_MESSAGE, /* publish the message that is expected */
	METHOD_UNKNOWN
} TopologyMethod;

/* By its name in the results of acemq._declaration_requests() and acemq._witness_requests(). */
static inline TopologyMethod
topology_method_named(const char *name)
{
	static const char *const names[METHOD_UNKNOWN] = {
	    [METHOD_EXCHANGE] = "exchange",
	    [METHOD_TRANSIENT_EXCHANGE] = "transient exchange",
	    [METHOD_QUEUE] = "queue",
	    [METHOD_BIND] = "bind",
	    [METHOD_UNBIND] = "unbind",
	    [METHOD_UNBIND_UNUSED] = "unbind unused",
	    [METHOD_UNBIND_UNUSED_LATER] = "unbind unused later",
	    [METHOD_LOOK] = "look",
	    [METHOD_FIND_EXCHANGE] = "find exchange",
	    [METHOD_FIND_QUEUE] = "find queue",
	    [METHOD_EXPECT_EXCHANGE] = "expect exchange",
	    [METHOD_EXPECT_QUEUE] = "expect queue",
	    [METHOD_EXPECT_MESSAGE] = "expect message",
	    [METHOD_MESSAGE] = "message",
	};

	for (TopologyMethod method = 0; method < METHOD_UNKNOWN; method++)
		if (strcmp(name, names[method]) == 0)
			return method;
	return METHOD_UNKNOWN;
}

/* All text is UTF-8.  A declaration may take several requests. */
typedef struct TopologyRequest
{
	const char *revision;
	TopologyMethod method;
	const char *name;   /* of a binding: its queue */
	const char *source; /* the type of an exchange, or the exchange of a binding */
	const char *routing_key;
	WireTable arguments;
	bool to_exchange;   /* of a binding: `name` is an exchange */
	bool may_borrow;    /* set by the applier: it needs no connection of its own */
	const char *answer; /* NULL: none; "": done; else why it was refused */
} TopologyRequest;

typedef struct TopologyRequests
{
	MemoryContext context;
	TopologyRequest *items; /* in the order to send them */
	int count;
	const char *repeats; /* the repeats that they serve: an array literal of ids */
} TopologyRequests;

/* Each includes the ones before it. */
typedef enum DeclarationScope
{
	SCOPE_PENDING,
	SCOPE_REFUSED,
	SCOPE_ALL
} DeclarationScope;

/* As acemq._declaration_requests() takes it. */
static inline const char *
declaration_scope_name(DeclarationScope scope)
{
	static const char *const names[] = {[SCOPE_PENDING] = "pending", [SCOPE_REFUSED] = "refused", [SCOPE_ALL] = "all"};

	return names[scope];
}

typedef enum DeclarationsResult
{
	DECLARATIONS_DONE,
	DECLARATIONS_BUSY,   /* try again */
	DECLARATIONS_DAMAGED /* the tables were altered, and a warning has said so */
} DeclarationsResult;

/* The store calls `changed` when it learns that declarations may be pending. */
extern void declarations_init(void (*changed)(void));
/*
 * Inside the caller's transaction: learn of every pending declaration that its
 * snapshot can see, and of every hold if a declaration may have been `repeated`.
 * True if that transaction may not have committed yet.
 */
[[nodiscard]] extern bool declarations_check(bool repeated);

/*
 * Neither is called inside a transaction, and both bring holds.h up to date.  The requests are allocated in their
 * context.  Whatever the scope, they include the repeated declarations that are `awaited`, an array literal of revisions.
 * With SCOPE_ALL they begin with those that look for the witnesses: see sql/common/topology/broker_loss.sql.
 */
extern DeclarationsResult declarations_load(TopologyRequests *requests, DeclarationScope scope, const char *awaited);
[[nodiscard]] extern DeclarationsResult declarations_record(const TopologyRequests *requests);
/* Note that the broker has none of the witnesses.  Not inside a transaction either. */
extern DeclarationsResult declarations_record_broker_loss(void);
/* The same for what a request has expected, which also updates holds.h: see sql/common/topology/expected.sql. */
extern DeclarationsResult declarations_record_missing(const char *name);

/* Was this exchange (UTF-8) declared with unroutable => 'drop'?  In doubt it was not. */
extern bool topology_drops_unroutable(const char *exchange);

#endif /* ACEMQ_DECLARATION_STORE_H */
