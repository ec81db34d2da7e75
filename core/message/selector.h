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

/* Is it the header in which the sender's ordering key travels?  False for NULL. */
extern bool selector_is_default_order(const Selector *selector);

/* The idempotency key in the database encoding; NULL if a part is missing, null or empty.  In a transaction. */
extern char *selector_key(const Selector *selector, const Received *message, const Content *content);

/*
 * The ordering key for a person to read, as the message spells it and with commas between
 * the parts; NULL if it has none.  It reads the body itself, and fetches nothing.
 */
extern char *selector_describe(const Selector *selector, const Received *message);

/* The message lacks the value, so it may have been meant for any key. */
#define SELECTOR_MISSING UINT64CONST(0)

/* The value is null, or the message lacks the header of the default order. */
#define SELECTOR_NO_ORDER UINT64CONST(1)

/*
 * The body is broken JSON, or only a handler process may be able to read it: the
 * worker neither runs a fetch function nor waits for a shared file system.
 */
#define SELECTOR_UNKNOWN PG_UINT64_MAX

/*
 * A hash of the ordering key of a delivery, or one of the three above.  No content raises an
 * error.  Needs a transaction and a snapshot only if selector_needs_transaction():
 * for a payload field behind a claim check, or in a database that is not UTF8.
 */
extern uint64 selector_hash(const Selector *selector, const Received *message);
extern bool selector_needs_transaction(const Selector *selector, const Received *message);

#endif /* ACEMQ_SELECTOR_H */
