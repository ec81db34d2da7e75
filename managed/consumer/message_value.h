/*
 * message_value.h
 *		A received message as the parameter of a statement.
 */
#ifndef ACEMQ_MESSAGE_VALUE_H
#define ACEMQ_MESSAGE_VALUE_H

#include "host/content_reader.h"

#include "lib/stringinfo.h"

/* Append the binary form of an acemq.message, or of its payload as jsonb. */
extern void message_append(StringInfo out, const Received *message, const Content *content, const char *queue,
                           bool redelivered);
extern void payload_append(StringInfo out, const Content *content);

/*
 * Reading a message may need a lookup in the database, as for a claim check.  If one has failed
 * since the error was cleared, this says why, and what was read must not be used.  Otherwise NULL.
 */
extern const char *message_lookup_error(void);
extern void message_clear_lookup_error(void);

#endif /* ACEMQ_MESSAGE_VALUE_H */
