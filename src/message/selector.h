/*
 * selector.h
 *		Picks a key out of a message without running user code:
 *		id, correlation_id, routing_key, header:NAME or payload:a.b.
 */
#ifndef ACEMQ_SELECTOR_H
#define ACEMQ_SELECTOR_H

#include "content.h"

typedef struct Selector Selector;

/* In a transaction; allocates in the current memory context.  NULL if the text is no selector. */
extern Selector *selector_parse(const char *text);

/* Does it name a header or a payload field, as opposed to a part of the envelope? */
extern bool selector_names_field(const Selector *selector);

/* The key in the database encoding; NULL if it is missing or empty.  In a transaction. */
extern char *selector_key(const Selector *selector, const Received *message, Jsonb *payload);

/*
 * A hash of the key of a delivery; 0 if it has none.  No content raises an
 * error.  Needs a transaction and a snapshot only if selector_needs_transaction():
 * for a payload field behind a claim check, or in a database that is not UTF8.
 */
extern uint64 selector_hash(const Selector *selector, const Received *message);
extern bool selector_needs_transaction(const Selector *selector, const Received *message);

#endif /* ACEMQ_SELECTOR_H */
