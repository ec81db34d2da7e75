/*
 * libpq_input.h
 *		Reading from a database so that poll() tells when there is more.
 */
#ifndef ACEMQ_LIBPQ_INPUT_H
#define ACEMQ_LIBPQ_INPUT_H

#include "runtime.h"

#include "libpq-fe.h"

/* Use this in place of PQconsumeInput().  It does not wait, and any thread may call it for its own connection. */
[[nodiscard]] extern bool libpq_consume_input(PGconn *conn);

#endif /* ACEMQ_LIBPQ_INPUT_H */
