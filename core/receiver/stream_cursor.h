/*
 * stream_cursor.h
 *		How far a stream reader's subscription has got, and which of its deliveries become jobs.
 */
#ifndef ACEMQ_STREAM_CURSOR_H
#define ACEMQ_STREAM_CURSOR_H

#include "host/definitions.h"
#include "jobs/job.h"
#include "message/received.h"
#include "step_clock.h"

/* Only stream_cursor.c uses the members.  It begins as zeros. */
typedef struct StreamCursor
{
	int64 delivered;          /* the offset of the latest delivery */
	TimestampTz delivered_at; /* or when it has subscribed, if that is later */
	TimestampTz latest_sent_at;
	int64 reached; /* the position that the jobs so far lead to */

	JobHeader passing;     /* moves the position over the messages since `reached`, if there are any */
	TimestampTz passed_at; /* when the last such job was made */

	bool is_at_gap; /* no further delivery of this subscription becomes a job */
	struct Gap *gaps;
	int ngaps;
	int gaps_room;
	int next_gap; /* the first of `gaps` that this subscription has not passed */

	int64 measured_after; /* the position at the last stream_cursor_measure() that found a job */
} StreamCursor;

typedef enum StreamTurn
{
	STREAM_HANDLE,      /* it is a job */
	STREAM_ACKNOWLEDGE, /* the reader has handled it, or does not want it */
	STREAM_LEAVE        /* it will come again with the next subscription */
} StreamTurn;

/* Call before each subscription. */
extern void stream_cursor_subscribe(StreamCursor *cursor, StepClock *clock);

/* Its first message has passed stream_check_first(), and those after this offset are to be handled. */
extern void stream_cursor_attach(StreamCursor *cursor, int64 after);

/* Decide about the next delivery.  For STREAM_HANDLE, this completes the job. */
extern StreamTurn stream_cursor_take(StreamCursor *cursor, const ConsumerSpec *definition, const Received *message,
                                     JobHeader *job, StepClock *clock);

/* Call while the reader has no job.  True if it is time for this one, of the kind JOB_PASS_OVER. */
extern bool stream_cursor_pass_over(StreamCursor *cursor, JobHeader *job, StepClock *clock);

/* Are there messages that no job has passed over yet? */
extern bool stream_cursor_is_passing(const StreamCursor *cursor);

/* Is the reader to subscribe again as soon as it has finished its jobs? */
extern bool stream_cursor_is_at_gap(const StreamCursor *cursor);

/* After a seek, what it has learned of the stream no longer holds.  This also frees its memory. */
extern void stream_cursor_forget(StreamCursor *cursor);

typedef enum StreamActivity
{
	STREAM_LISTENING, /* the broker would deliver a new message */
	STREAM_ATTACHING, /* it is subscribed, and has yet to get the message at its position */
	STREAM_AWAY,
	STREAM_PAUSED
} StreamActivity;

/* Update `progress`.  `first` is the reader's oldest unfinished job, or NULL. */
extern void stream_cursor_measure(StreamCursor *cursor, const JobHeader *first, StreamActivity activity,
                                  StreamProgress *progress, StepClock *clock);

#endif /* ACEMQ_STREAM_CURSOR_H */
