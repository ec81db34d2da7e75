/*
 * runtime.h
 *		What the broker code takes from the server, for a program of its own.
 */
#ifndef ACEMQ_RUNTIME_H
#define ACEMQ_RUNTIME_H

#include "base/acemq.h"
#include "base/backoff.h"

#include "utils/memutils.h"
#include "utils/timestamp.h"

#define PROGRAM_NAME "acemq-relay"

/* The release that last changed the program's calls.  acemq._program_misfit() has the same number. */
#define OLDEST_SCHEMA "5.0.0"

/* The exit status for a wrong argument or setting, which a restart cannot fix. */
#define EXIT_USAGE 2

extern void runtime_init(void);

/* From now on begin each line of the log with the time, unless systemd's journal adds it. */
extern void log_with_times(void);

/* Write one line to stderr. */
extern void log_line(const char *format, ...) pg_attribute_printf(1, 2);

#endif /* ACEMQ_RUNTIME_H */
