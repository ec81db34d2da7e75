/*
 * handler_session.h
 *		The session of a handler process: its transactions, and what is reset
 *		between them.
 */
#ifndef ACEMQ_HANDLER_SESSION_H
#define ACEMQ_HANDLER_SESSION_H

#include "base/acemq.h"

/* Connect as the role, with the settings of that role and database. */
extern void handler_session_connect(Oid database, Oid role);

/*
 * Run `work` in a transaction, with a snapshot and in the caller's memory
 * context; commit if it returns true, else roll back.  Returns the error of the
 * work or of the commit, or NULL.  Afterwards the session is as it was before.
 */
extern ErrorData *handler_session_transact(bool (*work)(void *), void *argument);

/* A value of synchronous_commit.  All zeros is the weakest. */
typedef struct CommitMode
{
	int level;
	const char *name;
} CommitMode;

/*
 * After one of the calls that share the transaction: fire its deferred triggers,
 * and reset the session, except for locks.  The transaction has to commit as safely
 * as any call has asked for, so pass `strongest` to the second function in the end.
 */
extern void handler_session_end_call(CommitMode *strongest);
extern void handler_session_set_commit_mode(const CommitMode *mode);

/* Cancel the current transaction, with its deferred triggers, after this time. */
extern void handler_session_limit(int64 microseconds);

/* Has the current or last transaction spent most of its time waiting for locks on tables or rows? */
extern bool handler_session_was_blocked(void);

#endif /* ACEMQ_HANDLER_SESSION_H */
