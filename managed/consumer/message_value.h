/*
 * message_value.h
 *		A received message as the parameter of a statement.
 */
#ifndef ACEMQ_MESSAGE_VALUE_H
#define ACEMQ_MESSAGE_VALUE_H

#include "content.h"

#include "lib/stringinfo.h"

/* Append the binary form of an acemq.message, or of its payload as jsonb. */
extern void message_append(StringInfo out, const Received *message, const Content *content, const char *queue,
                           bool redelivered);
extern void payload_append(StringInfo out, const Content *content);

#endif /* ACEMQ_MESSAGE_VALUE_H */
