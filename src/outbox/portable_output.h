/*
 * portable_output.h
 *		Settings under which every writer's trigger renders a value alike.
 */
#ifndef ACEMQ_PORTABLE_OUTPUT_H
#define ACEMQ_PORTABLE_OUTPUT_H

#include "base/acemq.h"

/*
 * Returns the level for AtEOXact_GUC().  The arguments name the rare types whose settings are
 * costly to change: regclass and the like, and money.
 */
extern int portable_output_begin(bool has_object_names, bool has_money);

#endif /* ACEMQ_PORTABLE_OUTPUT_H */
