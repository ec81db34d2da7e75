/*
 * utils/builtins.h (stand-in)
 */
#ifndef ACEMQ_STANDIN_BUILTINS_H
#define ACEMQ_STANDIN_BUILTINS_H

#include "utils/numeric.h"

/* encodings.c only */
extern uint64 hex_encode(const char *data, size_t len, char *target);

#endif /* ACEMQ_STANDIN_BUILTINS_H */
