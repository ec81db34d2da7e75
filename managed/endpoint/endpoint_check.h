/*
 * endpoint_check.h
 *		Finding out whether an endpoint is up, by requests with a wrong signature.
 */
#ifndef ACEMQ_ENDPOINT_CHECK_H
#define ACEMQ_ENDPOINT_CHECK_H

#include "endpoint_http.h"

/* The status that a route must give to a wrong signature. */
#define HTTP_UNAUTHORIZED 401

/* A series of checks. */
typedef struct Checks
{
	Request request;
	int left;
	int passed;
	int failed;
	Answer failure; /* the last one */
} Checks;

/* `consumer` must stay until they have ended.  `timeout_us` is that of the consumer. */
extern void endpoint_checks_start(Checks *checks, HttpClient *client, const char *consumer, int64 timeout_us);
/* Take the client's answer if it has one, and send the next check.  True once they have ended. */
extern bool endpoint_checks_advance(Checks *checks, HttpClient *client);
/* If any has failed. */
extern const char *endpoint_checks_problem(const Checks *checks);

/* For the command `check`: check each endpoint of the login role, and log the results.  True if none has failed. */
[[nodiscard]] extern bool endpoints_check_all(void);

#endif /* ACEMQ_ENDPOINT_CHECK_H */
