/*
 * service.h
 *		The commands `run` and `check`.  Both log their reasons, and return whether they succeeded.
 */
#ifndef ACEMQ_SERVICE_H
#define ACEMQ_SERVICE_H

#include "base/acemq.h"

extern bool service_run(int poll_ms, int lease_ms);
extern bool service_check(void);

#endif /* ACEMQ_SERVICE_H */
