/*
 * expiry.h
 *		When a delivered message expires.
 */
#ifndef ACEMQ_EXPIRY_H
#define ACEMQ_EXPIRY_H

#include "jobs/job.h"
#include "wire/properties.h"

/* The time by which a message with these properties has certainly expired; 0: never. */
extern TimestampTz expiry_of(const WireProperties *properties, const JobHeader *job, bool redelivered);

/* The message is finished. */
extern void expiry_forget(const JobHeader *job);

#endif /* ACEMQ_EXPIRY_H */
