/*
 * endpoint_http.h
 *		Signed POST requests to the application.  Only http_poll() waits.
 */
#ifndef ACEMQ_ENDPOINT_HTTP_H
#define ACEMQ_ENDPOINT_HTTP_H

#include "base/runtime.h"

#include <poll.h>

#include "trace/trace_context.h"

/* So much of an answer's body is kept. */
#define ANSWER_BYTES 200

/* The environment variables ACEMQ_ENDPOINT_*; empty if they are not set. */
typedef struct HttpSettings
{
	const char *url;
	const char *secret;
	const char *ca_file;
} HttpSettings;

typedef struct Request
{
	const char *consumer;
	const char *id;            /* NULL: it is a check, and gets a wrong signature */
	WireBytes body;            /* must stay until the answer */
	const TraceContext *trace; /* or NULL */
	int64 timeout_ms;
} Request;

typedef struct Answer
{
	int status;                  /* 0: there was none */
	int64 retry_after_ms;        /* 0: it has no such header */
	bool is_page;                /* its body is HTML */
	char text[ANSWER_BYTES + 1]; /* the beginning of its body as one clean line, or why there was no answer */
} Answer;

/* Makes one request at a time.  All clients share their connections. */
typedef struct HttpClient HttpClient;

/* Returns NULL, or what is wrong with the settings.  That quotes neither the URL nor the secret. */
[[nodiscard]] extern const char *http_init(const HttpSettings *settings);
extern bool http_is_configured(void);
/* Why the address cannot serve more than one endpoint, or NULL if it can. */
extern const char *http_sharing_problem(void);

extern HttpClient *http_client_create(void);
extern void http_client_free(HttpClient *client);

extern void http_post(HttpClient *client, const Request *request);
/* Of the last request; NULL while that runs. */
extern const Answer *http_answer(const HttpClient *client);
/* For a log or an error, as in "the endpoint answered 500: no such order". */
extern const char *http_describe(const Answer *answer);

/* Exchange what the sockets allow. */
extern void http_pump(void);
/* The same if there are new requests, so that they need not wait for the loop.  True if any request has ended. */
extern bool http_flush(void);
/* As poll(), but it also waits for the requests. */
extern void http_poll(struct pollfd *sockets, int count, int timeout_ms);

#endif /* ACEMQ_ENDPOINT_HTTP_H */
