/*
 * selector.h
 *		Picks a key out of a message without running user code:
 *		id, correlation_id, routing_key, header:NAME, property:NAME, payload:a.b,
 *		or a comma-separated list of these.
 */
#ifndef ACEMQ_SELECTOR_H
#define ACEMQ_SELECTOR_H

#include "host/content_reader.h"

typedef struct Selector Selector;

/* In a transaction; allocates in the current memory context.  NULL if the text is no selector. */
extern Selector *selector_parse(const char *text);

/* Does it name a header, property or payload field, as opposed to a part of the envelope? */
extern bool selector_names_field(const Selector *selector);

/* False for NULL. */
extern bool selector_reads_payload(const Selector *selector);

/* The key in the database encoding; NULL if a part is missing or empty.  In a transaction. */
extern char *selector_key(const Selector *selector, const Received *message, const Content *content);

/* The same for a person to read, with commas between the parts.  It reads the body itself, and fetches nothing. */
extern char *selector_describe(const Selector *selector, const Received *message);

/*
 * Only a handler process may be able to read the payload: the worker neither
 * runs a fetch function nor waits for a shared file system.
 */
#define SELECTOR_UNKNOWN PG_UINT64_MAX

/*
 * A hash of the key of a delivery; 0 if it has none.  No content raises an
 * error.  Needs a transaction and a snapshot only if selector_needs_transaction():
 * for a payload field behind a claim check, or in a database that is not UTF8.
 */
extern uint64 selector_hash(const Selector *selector, const Received *message);
extern bool selector_needs_transaction(const Selector *selector, const Received *message);

#endif /* ACEMQ_SELECTOR_H */
