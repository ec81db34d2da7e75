/*
 * endpoint_check.h
 *		Finding out whether an endpoint is up, by requests with a wrong signature.
 */
#ifndef ACEMQ_ENDPOINT_CHECK_H
#define ACEMQ_ENDPOINT_CHECK_H

#include "endpoint_http.h"

#define HTTP_NO_CONTENT        204
#define HTTP_UNAUTHORIZED      401 /* what a route must answer to a wrong signature */
#define HTTP_CONFLICT          409
#define HTTP_UNPROCESSABLE     422
#define HTTP_TOO_MANY_REQUESTS 429
#define HTTP_UNAVAILABLE       503

/* Does it ask for fewer requests? */
static inline bool
answer_is_busy(const Answer *answer)
{
	return answer->status == HTTP_TOO_MANY_REQUESTS || answer->status == HTTP_UNAVAILABLE;
}

/* The Retry-After of a 429, or else 0. */
static inline int64
answer_limit_us(const Answer *answer)
{
	return answer->status == HTTP_TOO_MANY_REQUESTS ? 1000 * answer->retry_after_ms : 0;
}

/* What ends a series of checks early, besides a check without an answer. */
typedef struct SeriesEnd
{
	bool ends_when_busy; /* further checks would use up a rate limit */
	bool ends_when_passed;
} SeriesEnd;

#define WHOLE_SERIES ((SeriesEnd){0})

/* A series of checks. */
typedef struct Checks
{
	SeriesEnd ending;
	Request request;
	int left;
	int passed;
	int failed;
	Answer failure; /* the last one */
} Checks;

/* `consumer` must stay until they have ended.  `timeout_us` is that of the consumer. */
extern void endpoint_checks_start(Checks *checks, HttpClient *client, const char *consumer, int64 timeout_us,
                                  SeriesEnd ending);
/* Take the client's answer if it has one, and send the next check.  True once they have ended. */
extern bool endpoint_checks_advance(Checks *checks, HttpClient *client);
/* If any has failed. */
extern const char *endpoint_checks_problem(const Checks *checks);

/* For the command `check`: check each endpoint of the login role, and log the results.  True if none has failed. */
[[nodiscard]] extern bool endpoints_check_all(void);

#endif /* ACEMQ_ENDPOINT_CHECK_H */
