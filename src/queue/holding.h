/*
 * holding.h
 *		How many messages a pass over a queue may read and leave in it.
 */
#ifndef ACEMQ_HOLDING_H
#define ACEMQ_HOLDING_H

#include "request/backend_link.h"

#define TABLE_HINT "A consumer with \"dead_letters\": \"table\" keeps them in acemq.dead_letters, without this limit."

typedef struct Holding Holding;

/* `queue` is in UTF-8. */
extern Holding *holding_begin(BackendLink *link, const char *queue);

/* Raises 54000 if so many messages exceed acemq.queue_read_limit. */
extern void holding_check_limit(const Holding *holding, int64 messages);

/* Count one more message.  Raises 54000 at that limit, or if the broker is short of memory. */
extern void holding_add(Holding *holding, Size bytes);

#endif /* ACEMQ_HOLDING_H */
