/*
 * otlp_http.h
 *		One OTLP/HTTP export request.  Only this module uses libcurl.
 */
#ifndef ACEMQ_OTLP_HTTP_H
#define ACEMQ_OTLP_HTTP_H

#include "base/acemq.h"

#include "lib/stringinfo.h"

#define OTLP_ALL_LOST PG_INT64_MAX

typedef struct OtlpResult
{
	int64 lost;        /* spans that the collector has not accepted, or OTLP_ALL_LOST */
	const char *error; /* empty if none is lost */
	bool may_retry;
	int64 retry_after_ms; /* what the collector has asked for, or 0 */
} OtlpResult;

extern void otlp_init(void);

/* Post to acemq.otlp_endpoint, serving interrupts meanwhile.  Allocates in the current memory context. */
extern OtlpResult otlp_post(const StringInfoData *request);

#endif /* ACEMQ_OTLP_HTTP_H */
