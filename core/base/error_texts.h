/*
 * error_texts.h
 *		The texts of acemq's own errors that code branches on.
 *
 * Do not reword them: stored rows, and the programs and schemas of other
 * releases, have these bytes.  acemq._error_text() has them under the same names.
 */
#ifndef ACEMQ_ERROR_TEXTS_H
#define ACEMQ_ERROR_TEXTS_H

/* Why a publish failed. */
#define ERROR_TEXT_RETURNED       "returned by the broker"
#define ERROR_TEXT_NACKED         "the broker refused the message (basic.nack)"
#define ERROR_TEXT_CHANNEL_CLOSED "channel closed by the broker"

/* What holds up a relay. */
#define ERROR_TEXT_OUTBOX_TABLE        "table acemq.outbox"
#define ERROR_TEXT_AWAITS_DECLARATIONS "messages wait for declarations"
#define ERROR_TEXT_CANNOT_DECLARE      "could not apply declarations"
#define ERROR_TEXT_OLD_SCHEMA          "does not fit schema version"

/* The result of an unbind that was not sent. */
#define ERROR_TEXT_UNBIND_SPARED "the queue has a consumer"

/* The errors of dead letters.  Only those that a release before 4.0.0 has stored are told apart by these. */
#define ERROR_TEXT_NOT_204   "only 204 accepts a message"
#define ERROR_TEXT_UNUSABLE  "could not be handled"
#define ERROR_TEXT_EXPIRED   "it has expired"
#define ERROR_TEXT_DISCARDED "a message with its idempotency key was discarded"

/* Why a stream reader has lost its position. */
#define ERROR_TEXT_STREAM_DISCARDED "the stream has discarded unread messages"
#define ERROR_TEXT_STREAM_REPLACED  "the stream does not have the message"

#endif /* ACEMQ_ERROR_TEXTS_H */
