/*
 * datatype/timestamp.h (stand-in)
 */
#ifndef ACEMQ_STANDIN_TIMESTAMP_H
#define ACEMQ_STANDIN_TIMESTAMP_H

#include "postgres.h"

typedef int64 TimestampTz;

#define DT_NOEND             INT64_MAX
#define UNIX_EPOCH_JDATE     2440588
#define POSTGRES_EPOCH_JDATE 2451545
#define SECS_PER_DAY         86400
#define USECS_PER_SEC        ((int64) 1000000)

#endif /* ACEMQ_STANDIN_TIMESTAMP_H */
