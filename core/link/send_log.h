/*
 * send_log.h
 *		Report a problem of sending, in the worker and in acemq-relay.
 */
#ifndef ACEMQ_SEND_LOG_H
#define ACEMQ_SEND_LOG_H

#include "stats/slot.h"

/* Log it, unless a line was logged in the last ten seconds.  The next line says how many were left out. */
extern void send_log(const char *problem);

/* Show the cause of a stall as the last error, and log it once a minute. */
extern void send_log_stall(AcemqSlot *slot, const char *cause);

#endif /* ACEMQ_SEND_LOG_H */
