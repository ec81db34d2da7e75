/*
 * restored.h
 *		Which databases of a server that was started from a physical backup have yet to be fenced.
 */
#ifndef ACEMQ_RESTORED_H
#define ACEMQ_RESTORED_H

#include "base/acemq.h"

/* In the postmaster, before recovery removes the files that tell. */
extern void restored_notice(void);

/* In the launcher, for each database of a scan, and after that scan. */
extern void restored_mark(Oid database);
extern void restored_all_marked(void);

/* These two are about the current database.  Its worker forgets once the fence is on disk. */
extern bool restored_is_pending(void);
extern void restored_forget(void);

#endif /* ACEMQ_RESTORED_H */
