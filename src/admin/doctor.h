/*
 * doctor.h
 *		acemq.doctor(): what the files with the checks share.
 *
 * May depend on: acemq.h.
 */
#ifndef ACEMQ_DOCTOR_H
#define ACEMQ_DOCTOR_H

#include "base/acemq.h"

#include "nodes/execnodes.h"

/* One line of the report; `hint` is shown only when the check is not ok. */
extern void doctor_report(ReturnSetInfo *report, const char *check, bool ok, const char *detail, const char *hint);

/* "1 message", "2 messages" */
extern char *doctor_count_messages(int64 count);

/* acemq.relay is off in the worker and in this session, and no message has waited for long: so it is meant. */
extern bool doctor_relay_is_not_wanted(void);

/* Checks of shared memory: the processes, the broker, the backlog. */
extern void doctor_check_processes(ReturnSetInfo *report);
extern void doctor_check_relay(ReturnSetInfo *report);
extern void doctor_check_scheduler(ReturnSetInfo *report);

/* Checks of topology, consumers and sagas. */
extern void doctor_check_receiving(ReturnSetInfo *report);

/* Checks of the settings.  SPI is connected, and we are the owner. */
extern void doctor_check_settings(ReturnSetInfo *report);

#endif /* ACEMQ_DOCTOR_H */
