/*
 * outbox_args.h
 *		The arguments that every publishing function takes, checked: what the
 *		broker or a receiver would refuse later is an error of the caller's
 *		transaction now.
 */
#ifndef ACEMQ_OUTBOX_ARGS_H
#define ACEMQ_OUTBOX_ARGS_H

#include "payload.h"
#include "wire/wire_fields.h"

#include "datatype/timestamp.h"
#include "fmgr.h"
#include "utils/jsonb.h"

/* A message as the outbox stores it: text in the encoding of the database.  NULL: the column stays null. */
typedef struct OutboxMessage
{
	text *message_id; /* never NULL */
	bool caller_id;   /* given by the caller, not generated */
	text *exchange;
	text *routing_key;
	text *content_type;
	bytea *body; /* as it goes on the wire */
	Jsonb *headers;
	text *type; /* NULL also when it is the default */
	text *origin;
	text *correlation_id;
	text *causation_id;
	text *reply_to;
	text *ordering_key;
	int32 version;
	bool persistent;
	int priority;     /* -1: none */
	int64 expiration; /* ms; -1: none */
	TimestampTz created_at;
	bool delayed; /* not_before was given */
	TimestampTz not_before;
	bool on_ladder; /* goes onto the ladder; ladder_due_at is given */
	TimestampTz ladder_due_at;
	bytea *properties; /* encoded; they replace the envelope */
} OutboxMessage;

/*
 * Positions, counted from the argument `exchange`.  A function may have other
 * arguments before it, and may leave out not_before.
 */
typedef enum OutboxArg
{
	ARG_EXCHANGE,
	ARG_ROUTING_KEY,
	ARG_PAYLOAD,
	ARG_TYPE,
	ARG_HEADERS,
	ARG_MESSAGE_ID,
	ARG_CORRELATION_ID,
	ARG_CAUSATION_ID,
	ARG_VERSION,
	ARG_CONTENT_TYPE,
	ARG_PRIORITY,
	ARG_EXPIRATION,
	ARG_REPLY_TO,
	ARG_PERSISTENT,
	ARG_ORDERING_KEY,
	ARG_NOT_BEFORE
} OutboxArg;

/*
 * Read and check the arguments from position `first` on, fill in the defaults.
 * `nargs` is how many of them the function has (with not_before: 16).  Raises an
 * error that names the argument and says what to do.
 */
extern void outbox_args_read(FunctionCallInfo fcinfo, int first, int nargs, PayloadKind kind, OutboxMessage *message);
/* The same for a message without an envelope: it inherits nothing, and its headers are not checked yet. */
extern void outbox_args_read_bare(FunctionCallInfo fcinfo, int first, int nargs, PayloadKind kind,
                                  OutboxMessage *message);

/* An argument `headers`, not yet checked; NULL for SQL NULL, JSON null and an empty array. */
extern Jsonb *outbox_args_headers(FunctionCallInfo fcinfo, int position);

/* The message is not to leave before `due`. */
extern void outbox_args_delay(OutboxMessage *message, TimestampTz due);

/*
 * Raises what header_json_to_table raises, and an error if envelope and headers
 * are over acemq.max_headers_size.  Those of the ladder count for a message that goes
 * onto it, and the caller may not give any of them.
 */
extern void outbox_headers_check(const OutboxMessage *message);

/*
 * Add the current trace context, or with `inherit` that of the message being
 * handled.  Call it after the headers are checked: tracing must not fail a call
 * by exceeding acemq.max_headers_size, whose maximum leaves room for it.
 */
extern void outbox_headers_add_trace(OutboxMessage *message, bool inherit);

/* Check the application's headers, apart from their size, and append them. */
extern void outbox_headers_convert(const OutboxMessage *message, WireTable *table);

/* A text of a message in UTF-8.  An error names `argument`. */
extern const char *utf8_or_null(const text *value, const char *argument);

/* Append the envelope and the application's headers, as they go on the wire. */
extern void outbox_headers_build(const OutboxMessage *message, WireTable *table);

/* What messages added in a handler inherit, in the database encoding.  NULL or empty: nothing. */
typedef struct OutboxContext
{
	const char *correlation_id;
	const char *causation_id; /* the id of the message being handled */
	const char *traceparent;
	const char *tracestate;
} OutboxContext;

/*
 * Nothing is copied: the struct and its strings must live until the next call.
 * Pass NULL once the transaction has ended (deferred triggers inherit too).
 */
extern void outbox_context_set(const OutboxContext *context);
extern const OutboxContext *outbox_context(void);

#endif /* ACEMQ_OUTBOX_ARGS_H */
