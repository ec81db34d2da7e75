/*
 * expiry.h
 *		When a delivered message expires.
 */
#ifndef ACEMQ_EXPIRY_H
#define ACEMQ_EXPIRY_H

#include "jobs/job.h"
#include "wire/properties.h"

/* The time by which a message with this property `expiration` has certainly expired; 0: never. */
extern TimestampTz expiry_of(WireBytes expiration, const JobHeader *job, bool redelivered);

#endif /* ACEMQ_EXPIRY_H */
