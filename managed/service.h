/*
 * service.h
 *		The commands `run`, `consume` and `check`.  They log their reasons, and return whether they succeeded.
 */
#ifndef ACEMQ_SERVICE_H
#define ACEMQ_SERVICE_H

#include "base/acemq.h"

/* Unless it `sends`, it only serves consumers. */
[[nodiscard]] extern bool service_run(bool sends, int poll_ms, int lease_ms, bool wants_hints);
[[nodiscard]] extern bool service_check(void);

#endif /* ACEMQ_SERVICE_H */
