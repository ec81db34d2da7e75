/*
 * requests.h
 *		The console's web server.
 */
#ifndef ACEMQ_CONSOLE_REQUESTS_H
#define ACEMQ_CONSOLE_REQUESTS_H

#include "base/runtime.h"

/* Answer the socket's clients from now on, with a thread for each. */
[[nodiscard]] extern bool requests_serve(int listener, const char *token, bool is_read_only);

#endif /* ACEMQ_CONSOLE_REQUESTS_H */
