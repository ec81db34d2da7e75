/*
 * access.h
 *		Who may do what in the schema.
 *
 * May depend on: acemq.h.
 */
#ifndef ACEMQ_ACCESS_H
#define ACEMQ_ACCESS_H

#include "base/acemq.h"

/* Take from PUBLIC and every role but the owner what it may do there. */
extern void access_close(void);

#endif /* ACEMQ_ACCESS_H */
