/*
 * stream_store.h
 *		What the statements of a stream reader have in common.
 */
#ifndef ACEMQ_STREAM_STORE_H
#define ACEMQ_STREAM_STORE_H

#include "db/database.h"
#include "jobs/job.h"

/* The jobs from `first` to `last`, as the argument `step` of sql/common/host/relay_streams.sql. */
extern WireBytes stream_step(const JobHeader *first, const JobHeader *last);

/* The argument `place` of acemq._consume_advance(), which is what that has last returned for the job's reader. */
extern WireBytes stream_place(const JobHeader *job);
extern void stream_note_place(const JobHeader *job, const char *place);

#endif /* ACEMQ_STREAM_STORE_H */
