/*
 * catalog_checks.h
 *		Which messages need a check for migrations, and when the next check is due.
 *
 * A message is known by its Delivery.number, and a server by the time of its start.
 */
#ifndef ACEMQ_CATALOG_CHECKS_H
#define ACEMQ_CATALOG_CHECKS_H

#include "base/acemq.h"

#include "utils/timestamp.h"

/* A check begins, and `latest` is the last message that has arrived. */
extern void checks_begin(uint64 latest, TimestampTz now);
/* The server has taken so long for a check. */
extern void checks_note_cost(int64 cost_us);
/* A check has committed on this server.  It had begun after the message `latest` arrived. */
extern void checks_finish(uint64 latest, TimestampTz server, TimestampTz now);

/* Does the message need no check of its own?  That holds only in a session of checks_server(). */
extern bool checks_cover(uint64 message, TimestampTz now);
extern TimestampTz checks_server(void);
/* Will a check that is running cover it soon? */
extern bool checks_will_cover(uint64 message, TimestampTz now);

/*
 * Until when the message should wait for others, to share a check with them; 0: not at all.
 * Call it only after reading what the servers have answered.
 */
extern TimestampTz checks_gather_until(uint64 message, uint64 latest, TimestampTz now);

#endif /* ACEMQ_CATALOG_CHECKS_H */
