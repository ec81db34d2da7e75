/*
 * error_site.h
 *		Where an error was raised, in a form that may leave the database.
 */
#ifndef ACEMQ_ERROR_SITE_H
#define ACEMQ_ERROR_SITE_H

#include "base/acemq.h"

/*
 * The functions that an error's context names, innermost first, as in
 * "rate_of line 3, bill line 5".  NULL if there is none, or no context.
 * In the database encoding; needs a transaction.
 */
extern char *error_site(const char *context);

#endif /* ACEMQ_ERROR_SITE_H */
