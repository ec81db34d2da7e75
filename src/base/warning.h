/*
 * warning.h
 *		Warnings for the caller of a SQL function.
 */
#ifndef ACEMQ_WARNING_H
#define ACEMQ_WARNING_H

/* As acemq._warn().  `detail` may be NULL.  Call it outside as_owner_begin(), whose end undoes changes of settings. */
extern void warn_caller(int sqlstate, const char *message, const char *detail, const char *hint);

#endif /* ACEMQ_WARNING_H */
