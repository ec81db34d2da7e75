/*
 * holds.h
 *		The routes on which messages have to wait, as acemq._holds() last listed them.
 */
#ifndef ACEMQ_TOPOLOGY_HOLDS_H
#define ACEMQ_TOPOLOGY_HOLDS_H

#include "wire/properties.h"

#include "datatype/timestamp.h"

/* All text is UTF-8. */
typedef struct Hold
{
	const char *revision; /* of the declaration that messages wait for */
	const char *name;     /* its kind and name */
	const char *exchange; /* NULL: all but the default exchange and the ladder's */
	const char *pattern;
	bool is_topic;     /* or else the pattern is one routing key */
	TimestampTz since; /* when it was repeated, by the database's clock; DT_NOBEGIN: a queue is not available */
} Hold;

/* The store replaces the list with these three calls, in this order.  The version of an empty database is "". */
extern void holds_clear(void);
extern void holds_add(const Hold *hold);
extern void holds_set_version(const char *version);
extern const char *holds_version(void);
/* Grows whenever the list is replaced.  Messages that had to wait are then checked again. */
extern uint64 holds_generation(void);

extern bool holds_exist(void);
extern bool holds_have_unavailable(void);
extern bool holds_have_repeats(void);

/*
 * What a message has to wait for, or NULL.  `routing_key` is NULL if it may have
 * further keys in the headers CC and BCC.  The applier is asked for the repeated
 * declarations among them; with `due_at` DT_NOBEGIN there are none.
 */
extern const Hold *holds_find(const char *exchange, const char *routing_key, TimestampTz due_at);
/* Might encoded properties have such a header? */
extern bool holds_properties_add_keys(WireBytes properties);
/* Why the last message had to wait, palloc'd; NULL if none had to since the list was replaced. */
extern char *holds_obstacle(void);

/* The revisions of the repeated declarations that messages have asked for, as an array literal, until they are loaded. */
extern bool holds_are_awaited(void);
extern char *holds_awaited(void);
extern void holds_forget_awaited(void);

#endif /* ACEMQ_TOPOLOGY_HOLDS_H */
