/*
 * stream.h
 *		Where a reader attaches to its stream, and whether it is the same stream.
 */
#ifndef ACEMQ_STREAM_H
#define ACEMQ_STREAM_H

#include "definitions.h"
#include "jobs/job.h"

/* Add the consumer argument that resumes at this position. */
extern void stream_add_offset(const StreamPosition *position, WireTable *arguments);

/*
 * "next" and "last" mean something else at each subscription, so record what
 * they mean now: the job's offset, or the present time if it has none.  False if
 * that could not be written.
 */
extern bool stream_pin_start(const StreamPosition *position, const JobHeader *job);

/* Why the first message after attaching shows that the reader must not go on; NULL if it may. */
extern const char *stream_check_first(const StreamPosition *position, const JobHeader *job);

/* The problem of a reader whose last handled message is not in the stream. */
extern const char *stream_lacks_position(const StreamPosition *position);

#endif /* ACEMQ_STREAM_H */
