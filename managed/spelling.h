/*
 * spelling.h
 *		Warnings about misspelt environment variables.
 */
#ifndef ACEMQ_SPELLING_H
#define ACEMQ_SPELLING_H

/* The variables that exist are the words of `help` that begin with ACEMQ_. */
extern void spelling_check_environment(const char *help);

#endif /* ACEMQ_SPELLING_H */
