/*
 * attempt.c
 *		One attempt at one message: what it is, and what has become of it.
 */
#include "attempt.h"

#include "base/server_text.h"

#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"

#define MAX_REASON 900 /* bytes */

Attempt *
attempt_create(const Job *job)
{
	const JobHeader *header = &job->header;
	Attempt *attempt = palloc0(sizeof(Attempt));
	Received *message = &attempt->message;

	attempt->job = job;
	if (header->kind == JOB_CHECK)
		return attempt;
	received_read(message, job->exchange, job->routing_key, (WireBytes){job->properties, (int) header->properties_len},
	              (WireBytes){job->body, (int) header->body_len});
	message->attempt = (int32) Min((int64) message->attempt + header->retries, PG_INT32_MAX);
	message->stream_offset = header->stream_offset;
	if (header->expires_at != 0)
		message->expires_at = header->expires_at;
	if (!message->has_age)
		message->first_seen = header->received_at / 1000 * 1000;
	return attempt;
}

bool
attempt_decide(Attempt *attempt, Verdict verdict, const char *cause, const char *reason)
{
	attempt->verdict = verdict;
	attempt->cause = cause;
	attempt->reason = log_text_clip(reason != NULL ? reason : "", MAX_REASON);
	if (attempt->reason[0] == '\0')
		attempt->reason = "no reason given";
	return false;
}

char *
log_text_clip(const char *text, int limit)
{
	return pnstrdup(text, pg_encoding_verifymbstr(server_text_encoding(), text, (int) strnlen(text, limit)));
}

char *
log_text_quote(WireBytes bytes)
{
	StringInfoData quoted;

	initStringInfo(&quoted);
	appendStringInfoChar(&quoted, '"');
	for (int i = 0; i < Min(bytes.len, ACEMQ_MAX_SHORTSTR); i++)
	{
		unsigned char c = bytes.data[i];

		if (c < ' ' || c > '~' || c == '"' || c == '\\')
			appendStringInfo(&quoted, "\\x%02x", c);
		else
			appendStringInfoChar(&quoted, (char) c);
	}
	appendStringInfoChar(&quoted, '"');
	return quoted.data;
}
