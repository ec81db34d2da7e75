/*
 * received.h
 *		A received message and its envelope, read leniently.
 *
 * Pure: needs no transaction, accepts any bytes and raises no error other than
 * out of memory.
 */
#ifndef ACEMQ_RECEIVED_H
#define ACEMQ_RECEIVED_H

#include "wire/properties.h"

#include "datatype/timestamp.h"

/* A copy travels by the default exchange, so it records where the message was first published. */
#define HEADER_ORIGINAL_EXCHANGE    "x-acemq-original-exchange"
#define HEADER_ORIGINAL_ROUTING_KEY "x-acemq-original-routing-key"

/* The broker's record of the queues from which it has dead-lettered the message, the latest first. */
#define HEADER_DEATHS "x-death"

/* On a dead-lettered hop: the queue of the step that could not deliver it. */
#define HEADER_UNDELIVERED_BY "x-acemq-undelivered-by"

/* On a retry, in place of the property expiration: milliseconds since 1970. */
#define HEADER_EXPIRES_AT "x-acemq-expires-at"

#define HEADER_ID         "x-acemq-id"
#define HEADER_ATTEMPT    "x-acemq-attempt"
#define HEADER_ERROR      "x-acemq-error"
#define HEADER_FIRST_SEEN "x-acemq-first-seen"

/* Everything points into the delivery's bytes.  An empty text counts as absent. */
typedef struct Received
{
	WireProperties properties;
	WireTable headers; /* all of them; empty if unreadable */
	bool unreadable;   /* the properties or headers are malformed, or nested too deeply */
	WireBytes body;

	/* With the fallbacks that the comments on acemq.message list. */
	WireBytes id;
	WireBytes type;
	WireBytes correlation_id;
	WireBytes causation_id;
	WireBytes origin;
	WireBytes exchange;    /* never absent */
	WireBytes routing_key; /* never absent */
	bool is_rerouted;      /* those two come from the headers, and not from the delivery */
	WireBytes reply_to;
	WireBytes error;
	int32 version;
	int32 attempt;
	TimestampTz first_seen;
	bool has_age;           /* if not, first_seen is the time of reading */
	int64 stream_offset;    /* -1: none */
	TimestampTz expires_at; /* from HEADER_EXPIRES_AT, unless the caller knows better; 0: never */
} Received;

extern void received_read(Received *message, WireBytes exchange, WireBytes routing_key, WireBytes properties,
                          WireBytes body);

/* A header as text: a string, a byte array or an integer.  Absent if it is missing, empty or of another kind. */
extern WireBytes received_text(const Received *message, const char *header);
extern WireBytes received_field_text(const WireField *field);

/* A header as an integer: one of any width, a whole float, or decimal digits.  Else `fallback`. */
extern int64 received_integer(const Received *message, const char *header, int64 fallback);

/* Decimal digits, perhaps after a minus sign. */
[[nodiscard]] extern bool received_parse_integer(WireBytes text, int64 *value);

extern bool received_is_expired(const Received *message, TimestampTz time);

/* From when give_up_after counts: the latest of first_seen, the due time, and the last restart by a replay. */
extern TimestampTz received_age_start(const Received *message);

/* first_seen as on the wire: milliseconds since 1970. */
extern int64 received_first_seen_ms(const Received *message);

/* Is a message's type or routing key in this array of strings?  An empty one never is. */
extern bool event_is_among(const WireTable *events, WireBytes event);

#endif /* ACEMQ_RECEIVED_H */
