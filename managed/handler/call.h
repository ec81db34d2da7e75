/*
 * call.h
 *		One call of a handler as one SQL statement, and what is done if that fails.
 */
#ifndef ACEMQ_CALL_H
#define ACEMQ_CALL_H

#include "db/database.h"
#include "receiver/delivery.h"
#include "verdict/attempt.h"

typedef struct Call
{
	Delivery *const *deliveries;
	Attempt **attempts;  /* of those */
	int count;           /* at least 1 */
	Statement statement; /* without text if the handler cannot be called for the first message */
	bool has_deadline;   /* it is handed back if the calls before it were slow */
	bool is_shared;      /* it calls a handler of single messages for each of several */
	Size bytes;
	int passed;                /* the messages that the handler got; 0 unless the consumer has a batch_size */
	bool has_checked_catalogs; /* call_judge() has done that, as acemq._consume_open() does */
	TimestampTz examined_on;   /* the start time of the server that has done it */

	/* Of the first message. */
	Content content;
	const char *key;
	const char *key_type; /* see attempt_key_type() */
	StringInfo checks;    /* the argument of acemq._consume_check(), or NULL */
} Call;

/* What is known of a call that has failed. */
typedef struct CallFailure
{
	const PGresult *error; /* NULL: the call has no statement */
	bool blocked;          /* it was mostly seen waiting for a lock, or could not be watched */
	int64 duration_us;
	TimestampTz outdated_at; /* from acemq._consume_open(), before the call */
} CallFailure;

/*
 * Make a call of the first deliveries, as many as may form a batch.  After `not_after`,
 * by the server's clock, it is to be handed back; 0: never.  It needs no definition
 * afterwards, but everything is in the current memory context.
 */
extern void call_prepare(Call *call, Delivery *const *deliveries, int count, TimestampTz not_after);

/* Take the row that the statement has returned. */
extern void call_take_row(Call *call, const PGresult *row);

typedef enum CallOutcome
{
	CALL_DECIDED, /* the first attempt has its verdict */
	CALL_AGAIN    /* the call is to be made again, perhaps in parts, after report->delay_us */
} CallOutcome;

/* After a failure, or for a call without a statement.  *report is about an error that has cost no attempt. */
extern CallOutcome call_judge(Call *call, const CallFailure *failure, JobResult *report);

/* ---- what the calls of endpoints share with these ---- */

/*
 * Read a message and check it.  Its verdict is accept if it may be handled, and VERDICT_NOT_RUN if its
 * consumer has changed.  Ask message_lookup_error() before you use it.
 */
extern Attempt *call_read_message(Delivery *delivery, Content *content, const char **key);

/* For Attempt.key.  Here the database adds the scope. */
extern text *call_key_as_text(const char *key);

/* Log a failure that is the message's fault. */
extern void call_log_failure(const Attempt *attempt);

#endif /* ACEMQ_CALL_H */
