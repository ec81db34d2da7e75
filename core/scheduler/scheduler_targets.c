/*
 * scheduler_targets.c
 *		What is known of the places that scheduled messages go to.
 *
 * A missing exchange, a queue that did not answer or refused a message, and a
 * routing key for which the broker ends the connection, are left alone for a
 * while: what is due there goes once more around the ladder.  Without that each
 * of a thousand messages to a missing exchange would cost a channel every ten
 * seconds, fifty to a queue that hangs would stop all others, so would one that
 * ends the connection, and where one queue of several is full the others would
 * get a copy every ten seconds.
 */
#include "scheduler_targets.h"

#include "common/hashfn.h"
#include "utils/hsearch.h"

#include "base/backoff.h"
#include "config/settings.h"

/* Shorter than the detour, so that a message comes back to a fresh look. */
#define MISSING_MS INT64CONST(5000)
/* When one has ended the connection none of those that ever did is tried for so long, however many they are. */
#define DANGER_EVERY_MS INT64CONST(120000)
/* Longer than the others take to come by again, on the 10 s rung. */
#define OTHERS_FIRST_MS INT64CONST(15000)
/* A message that is refused closes its channel, every ten seconds. */
#define REFUSED_MS      INT64CONST(600000)
#define FAILED_FIRST_MS INT64CONST(60000)
#define FAILED_MAX_MS   INT64CONST(600000)
#define TRIED_SLACK_MS  1000
/* Beyond this many, those that say nothing any more are forgotten, then all. */
#define TARGETS_MAX 10000
/* Of the broker's words, the beginning. */
#define TARGET_WHY_LEN 128

typedef struct Target
{
	uint64 hash[2];          /* hash key: two that share 128 bits share their fate */
	TimestampTz alone_until; /* was refused: shares no channel; of a message too */
	TimestampTz away_until;
	char why[TARGET_WHY_LEN];
	int failures;          /* in a row, of those that may cost copies */
	TimestampTz failed_at; /* what was sent before that has been counted */
	bool ends_connection;  /* the last of them did */
} Target;

static struct
{
	HTAB *table;              /* of Target */
	TimestampTz danger_until; /* until then nothing goes to a place that has ended the connection */
} targets;

static void
make_room(void)
{
	HASH_SEQ_STATUS status;
	Target *target;
	bool all;

	if (hash_get_num_entries(targets.table) < TARGETS_MAX)
		return;
	for (all = false;; all = true)
	{
		hash_seq_init(&status, targets.table);
		while ((target = hash_seq_search(&status)) != NULL)
		{
			if (all ||
			    (target->failures == 0 && target->away_until <= scheduler.now && target->alone_until <= scheduler.now))
				hash_search(targets.table, target->hash, HASH_REMOVE, NULL);
		}
		if (hash_get_num_entries(targets.table) < TARGETS_MAX / 2 || all)
			return;
	}
}

void
targets_init(void)
{
	HASHCTL control = {0};

	control.keysize = sizeof(uint64) * 2;
	control.entrysize = sizeof(Target);
	control.hcxt = CurrentMemoryContext;
	targets.table = hash_create("acemq targets of the ladder", 64, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
}

static Target *
find(const char *name, int len, uint64 kind, HASHACTION action)
{
	uint64 key[2];
	Target *target;
	bool found;

	key[0] = hash_bytes_extended((const unsigned char *) name, len, kind);
	key[1] = hash_bytes_extended((const unsigned char *) name, len, kind + 2);
	if (action == HASH_ENTER)
		make_room();
	target = hash_search(targets.table, key, action, &found);
	if (action == HASH_ENTER && !found)
		*target = (Target){.hash = {key[0], key[1]}};
	return target;
}

static Target *
find_exchange(const WaitingMessage *waiting, HASHACTION action)
{
	return find(waiting->exchange, (int) strlen(waiting->exchange), 1, action);
}

/* Exchange and routing key: which queues those are is the broker's affair. */
static Target *
find_place(const WaitingMessage *waiting, HASHACTION action)
{
	char place[2 * (ACEMQ_MAX_SHORTSTR + 1)];
	int exchange_len = (int) strlen(waiting->exchange) + 1; /* with its zero */
	int key_len = (int) strlen(waiting->routing_key);

	memcpy(place, waiting->exchange, exchange_len);
	memcpy(place + exchange_len, waiting->routing_key, key_len);
	return find(place, exchange_len + key_len, 2, action);
}

static Target *
find_message(MessageKey key, HASHACTION action)
{
	return find((const char *) &key, sizeof(key), 5, action);
}

bool
target_is_proven(const WaitingMessage *waiting)
{
	const Target *place = find_place(waiting, HASH_FIND);

	if (!publisher_is_proven(scheduler.publisher, waiting->exchange))
		return false;
	return place == NULL || place->alone_until <= scheduler.now;
}

const char *
target_is_away(const WaitingMessage *waiting)
{
	Target *exchange = find_exchange(waiting, HASH_FIND);
	Target *place = find_place(waiting, HASH_FIND);

	if (exchange != NULL && exchange->away_until > scheduler.now)
		return exchange->why;
	if (place != NULL && place->away_until > scheduler.now)
		return place->why;
	if (place != NULL && place->ends_connection && targets.danger_until > scheduler.now)
		return place->why;
	return NULL;
}

void
target_is_there(const WaitingMessage *waiting)
{
	Target *target = find_exchange(waiting, HASH_FIND);

	if (target == NULL)
		return;
	target->away_until = 0;
	target->failures = 0;
}

void
target_took(const WaitingMessage *waiting)
{
	Target *place = find_place(waiting, HASH_FIND);

	target_is_there(waiting);
	if (place != NULL)
	{
		place->failures = 0;
		place->ends_connection = false;
		place->away_until = 0;
	}
}

void
target_is_missing(const WaitingMessage *waiting, const char *why)
{
	Target *target = find_exchange(waiting, HASH_ENTER);

	strlcpy(target->why, why, sizeof(target->why));
	target->away_until = scheduler.now + MISSING_MS * 1000;
}

/* The right may be missing for that routing key only, so it says nothing of the others of its exchange. */
void
target_refuses(const WaitingMessage *waiting, const char *why)
{
	Target *place = find_place(waiting, HASH_ENTER);

	strlcpy(place->why, why, sizeof(place->why));
	place->away_until = scheduler.now + MISSING_MS * 1000;
	place->alone_until = scheduler.now + REFUSED_MS * 1000;
}

/* Each time it is tried again may cost a copy of the message, or the connection, so less and less often. */
static void
note_failure(Target *target, const char *why, TimestampTz sent_at)
{
	if (target->failed_at >= sent_at)
		return; /* several of its messages were on the wire */
	strlcpy(target->why, why, sizeof(target->why));
	target->failed_at = scheduler.now;
	target->failures = Min(target->failures + 1, 30);
	target->ends_connection = false;
	target->away_until = scheduler.now + backoff_delay_ms(target->failures, FAILED_FIRST_MS, FAILED_MAX_MS) * 1000;
}

void
target_failed(const WaitingMessage *waiting, const char *why, TimestampTz sent_at)
{
	note_failure(find_place(waiting, HASH_ENTER), why, sent_at);
}

/*
 * An exchange that has taken nothing on this connection is left alone as a whole:
 * each of its routing keys would cost one.  The others are tried before this one,
 * which may be the only one that hangs, and would always be the first again.
 */
void
target_is_silent(const WaitingMessage *waiting, TimestampTz sent_at)
{
	const char *why = "no confirm within acemq.confirm_timeout when it was last tried";
	TimestampTz others_until = 0;
	Target *place;

	if (!publisher_is_proven(scheduler.publisher, waiting->exchange))
	{
		Target *exchange = find_exchange(waiting, HASH_ENTER);

		note_failure(exchange, why, sent_at);
		others_until = exchange->away_until + OTHERS_FIRST_MS * 1000;
	}
	target_failed(waiting, why, sent_at);
	place = find_place(waiting, HASH_ENTER);
	place->away_until = Max(place->away_until, others_until);
}

void
target_ended_connection(const WaitingMessage *waiting, const char *why, TimestampTz sent_at)
{
	target_failed(waiting, why, sent_at);
	find_place(waiting, HASH_ENTER)->ends_connection = true;
	targets.danger_until = scheduler.now + DANGER_EVERY_MS * 1000;
}

void
message_ended_connection(MessageKey key, const char *why, TimestampTz sent_at)
{
	note_failure(find_message(key, HASH_ENTER), why, sent_at);
}

void
message_closed_channel(MessageKey key, TimestampTz back_at)
{
	/* Others may be given back before it. */
	find_message(key, HASH_ENTER)->alone_until = back_at + REFUSED_MS * 1000;
}

bool
message_goes_alone(MessageKey key)
{
	const Target *message = find_message(key, HASH_FIND);

	return message != NULL && message->alone_until > scheduler.now;
}

TimestampTz
message_is_away(MessageKey key, const char **why)
{
	const Target *message = find_message(key, HASH_FIND);

	if (message == NULL || message->away_until <= scheduler.now)
		return 0;
	*why = message->why;
	return message->away_until;
}

bool
message_may_end_connection(MessageKey key)
{
	const Target *message = find_message(key, HASH_FIND);

	return message != NULL && message->failures > 0;
}

bool
target_may_end_connection(const WaitingMessage *waiting)
{
	Target *place = find_place(waiting, HASH_FIND);

	return place != NULL && place->ends_connection;
}

/* One message shows whether it is well again; the others wait for what becomes of it. */
void
target_is_tried(const WaitingMessage *waiting)
{
	Target *tried[] = {find_exchange(waiting, HASH_FIND), find_place(waiting, HASH_FIND)};

	for (int i = 0; i < 2; i++)
		if (tried[i] != NULL && tried[i]->failures > 0)
			tried[i]->away_until = scheduler.now + ((int64) acemq_confirm_timeout + TRIED_SLACK_MS) * 1000;
}
