/*
 * endpoint_caller.h
 *		The process that calls endpoints.  It posts one message at a time.
 */
#ifndef ACEMQ_ENDPOINT_CALLER_H
#define ACEMQ_ENDPOINT_CALLER_H

#include "consumer/process_methods.h"

extern const ProcessMethods caller_methods;

/* Advance the calls of all callers.  True if one has a result. */
extern bool callers_step(void);

#endif /* ACEMQ_ENDPOINT_CALLER_H */
