/*
 * inequivalent.h
 *		What RabbitMQ reveals of a queue when it refuses to declare it differently.
 */
#ifndef ACEMQ_INEQUIVALENT_H
#define ACEMQ_INEQUIVALENT_H

#include "wire_fields.h"

/* Does this refusal say that the object exists with other values?  Its code, 406, has other causes too. */
extern bool inequivalent_is_reason(const char *text);

/*
 * The argument that an error text names, with the queue's value: WIRE_VOID if
 * it has none.  Name and string are palloc'd and terminated.  False for any
 * other text, and for one that the broker has cut short.
 */
[[nodiscard]] extern bool inequivalent_argument(const char *text, WireField *current);

#endif /* ACEMQ_INEQUIVALENT_H */
