/*
 * content.h
 *		What acemq-relay adds to content_reader.h.
 */
#ifndef ACEMQ_CONSUMER_CONTENT_H
#define ACEMQ_CONSUMER_CONTENT_H

#include "host/content_reader.h"

/*
 * Reading a message may need a lookup in the database, as for a claim check.  If one has failed
 * since the error was cleared, this says why, and what was read must not be used.  Otherwise NULL.
 */
extern const char *message_lookup_error(void);
extern void message_clear_lookup_error(void);

#endif /* ACEMQ_CONSUMER_CONTENT_H */
