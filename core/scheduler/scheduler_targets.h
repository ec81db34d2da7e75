/*
 * scheduler_targets.h
 *		What is known of the places that scheduled messages go to, and of single messages.
 */
#ifndef ACEMQ_SCHEDULER_TARGETS_H
#define ACEMQ_SCHEDULER_TARGETS_H

#include "scheduler_state.h"

/* Tells that a message is the same one when it is delivered again. */
typedef uint64 MessageKey;

extern void targets_init(void);
/* Its exchange has shown on this connection that it is there, and it was not refused there lately. */
extern bool target_is_proven(const WaitingMessage *waiting);
/* Why it would only be tried in vain now, or do harm.  NULL: it may be tried. */
extern const char *target_is_away(const WaitingMessage *waiting);
extern void target_is_there(const WaitingMessage *waiting);
extern void target_took(const WaitingMessage *waiting);
/* Nothing may be published there, which may be true of that routing key only. */
extern void target_refuses(const WaitingMessage *waiting, const char *why);
extern void target_is_missing(const WaitingMessage *waiting, const char *why);
/* Trying it again may cost copies: away for a while, longer each time in a row. */
extern void target_failed(const WaitingMessage *waiting, const char *why, TimestampTz sent_at);
/* It did not confirm a message. */
extern void target_is_silent(const WaitingMessage *waiting, TimestampTz sent_at);
/* As target_failed(), and what is tried there next has the connection for itself. */
extern void target_ended_connection(const WaitingMessage *waiting, const char *why, TimestampTz sent_at);
/* The same of a message itself: even on its way to a rung it did. */
extern void message_ended_connection(MessageKey key, const char *why, TimestampTz sent_at);
/* Alone on its channel it closed that, and is aside: when it comes back it goes alone at once. */
extern void message_closed_channel(MessageKey key, TimestampTz back_at);
extern bool message_goes_alone(MessageKey key);
/* Until when it is not to be tried again; 0: it may be. */
extern TimestampTz message_is_away(MessageKey key, const char **why);
extern bool message_may_end_connection(MessageKey key);
extern bool target_may_end_connection(const WaitingMessage *waiting);
extern void target_is_tried(const WaitingMessage *waiting);

#endif /* ACEMQ_SCHEDULER_TARGETS_H */
