/*
 * outage.h
 *		The messages of an endpoint that wait because something behind its route is down.
 */
#ifndef ACEMQ_OUTAGE_H
#define ACEMQ_OUTAGE_H

#include "jobs/job.h"

#include "lib/ilist.h"
#include "utils/hsearch.h"

/* It begins as zeros.  Only outage.c uses the members. */
typedef struct Outage
{
	HTAB *by_key;               /* NULL: no message waits */
	dlist_head waiting;         /* the longest first */
	char answer[CONSUMER_TEXT]; /* the latest 503 */
} Outage;

/* Take the result of an attempt. */
extern void outage_take_result(Outage *outage, const JobResult *result, TimestampTz now);
/* A person may have ended the delays, or discarded the messages. */
extern void outage_doubt(Outage *outage, TimestampTz now);
/* Forget the messages that were due before that time; with DT_NOEND, free all memory. */
extern void outage_forget(Outage *outage, TimestampTz due_before);

/* The earliest time at which a waiting message has got its first 503; DT_NOEND if none waits. */
extern TimestampTz outage_since(Outage *outage);
extern const char *outage_answer(const Outage *outage);

#endif /* ACEMQ_OUTAGE_H */
