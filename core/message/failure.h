/*
 * failure.h
 *		The headers that say where and when a dead letter failed.  Pure, like received.h.
 */
#ifndef ACEMQ_FAILURE_H
#define ACEMQ_FAILURE_H

#include "received.h"

/* The five characters of an error code. */
extern char *failure_sqlstate(int sqlerrcode);

/* Remove those headers. */
extern void failure_remove_headers(WireProperties *properties);

/*
 * Encoded properties with the headers of this failure in place of any earlier
 * ones, as far as the frame has room.  `sqlerrcode` is 0 if no error was raised,
 * and `context` is in UTF-8 or NULL.
 */
extern WireBytes failure_set_headers(WireBytes encoded, int sqlerrcode, const char *context);

/* The present time for a header: RFC 3339, in UTC with milliseconds. */
#define HEADER_TIME_SIZE 40
extern void header_time_now(char text[HEADER_TIME_SIZE]);

#endif /* ACEMQ_FAILURE_H */
