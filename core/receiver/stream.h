/*
 * stream.h
 *		Where a reader attaches to its stream, and whether it is the same stream.
 */
#ifndef ACEMQ_STREAM_H
#define ACEMQ_STREAM_H

#include "host/definitions.h"
#include "jobs/job.h"

/* What a reader stores to recognize a message; never 0. */
extern uint64 stream_fingerprint(uint64 content_hash, WireBytes message_id);

/* Add the consumer argument that resumes at this position. */
extern void stream_add_offset(const StreamPosition *position, WireTable *arguments);

/*
 * "next" and "last" mean something else at each subscription, so record what
 * they mean now: the job's offset, or the present time if it has none.  False if
 * that could not be written, or the starting time has not come.
 */
[[nodiscard]] extern bool stream_pin_start(const StreamPosition *position, const JobHeader *job);

/*
 * Call once subscribed, if no message has come.  The stream may be empty, and "last"
 * then means everything from now on.  Otherwise the first message corrects this.
 */
[[nodiscard]] extern bool stream_pin_last(const StreamPosition *position, JobHeader job, TimestampTz asked_at);

/* Would a second subscription begin at the same message?  Not after "next", which is pinned only to the second. */
extern bool stream_start_is_repeatable(const StreamPosition *position);

/* Why the first message after attaching shows that the reader must not go on; NULL if it may. */
[[nodiscard]] extern const char *stream_check_first(const StreamPosition *position, const JobHeader *job,
                                                    const char *reader);

/* The problem of a reader whose stored message is not in the stream. */
extern const char *stream_lacks_position(const StreamPosition *position);

#endif /* ACEMQ_STREAM_H */
