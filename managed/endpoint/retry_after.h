/*
 * retry_after.h
 *		Reading the header Retry-After of an endpoint's answer.
 */
#ifndef ACEMQ_RETRY_AFTER_H
#define ACEMQ_RETRY_AFTER_H

#include "base/acemq.h"

#define RETRY_AFTER_MIN_MS INT64CONST(1000)
#define RETRY_AFTER_MAX_MS (24 * 3600 * INT64CONST(1000))

/*
 * The delay that a value asks for, within those bounds; the least if it cannot be read with certainty.
 * `value` has no blanks around it, and `now_s` counts from 1970.
 */
extern int64 retry_after_ms(const char *value, int64 now_s);

#endif /* ACEMQ_RETRY_AFTER_H */
