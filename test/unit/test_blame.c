/*
 * test_blame.c
 *		Whose fault a failed call is, and how a batch is split.
 */
#include "verdict/blame.h"

#include "check.h"

#define SECOND 1000000

#define RAISED     ERRCODE_RAISE_EXCEPTION
#define TIMED_OUT  ERRCODE_QUERY_CANCELED
#define DEADLOCK   ERRCODE_T_R_DEADLOCK_DETECTED
#define SERIALIZE  ERRCODE_T_R_SERIALIZATION_FAILURE
#define LOCK_TAKEN ERRCODE_LOCK_NOT_AVAILABLE

typedef struct Case
{
	const char *name;
	FailureFacts facts; /* without the timeout, which is 30 s */
	Blame expected;
} Case;

static const Case single_messages[] = {
    {"an error", {RAISED, 1}, {BLAME_MESSAGE}},
    {"an error after a wait", {RAISED, 1, .waited_for_lock = true}, {BLAME_MESSAGE}},
    {"a slow handler", {TIMED_OUT, 1}, {BLAME_MESSAGE}},
    {"a write in the handler's own read-only transaction", {ERRCODE_READ_ONLY_SQL_TRANSACTION, 1}, {BLAME_MESSAGE}},

    {"a deadlock", {DEADLOCK, 1, .waited_for_lock = true}, {BLAME_CONFLICT}},
    {"a serialization failure", {SERIALIZE, 1}, {BLAME_CONFLICT}},
    {"a lock timeout", {LOCK_TAKEN, 1}, {BLAME_CONFLICT}},
    {"the last conflict that is repeated", {SERIALIZE, 1, .conflicts = 99}, {BLAME_CONFLICT, 396000}},
    {"too many conflicts", {SERIALIZE, 1, .conflicts = 100}, {BLAME_MESSAGE}},
    {"conflicts for the whole timeout", {SERIALIZE, 1, .conflicts = 3, .conflict_us = 30 * SECOND}, {BLAME_MESSAGE}},
    {"a conflict during a migration", {DEADLOCK, 1, .met_migration = true}, {BLAME_CONFLICT}},
    {"a conflict before the handler", {SERIALIZE, 1, .consumer_broken = true}, {BLAME_CONFLICT}},

    {"a timeout behind a lock", {TIMED_OUT, 1, .waited_for_lock = true}, {BLAME_LOCK, SECOND}},
    {"too many lock timeouts", {LOCK_TAKEN, 1, .waited_for_lock = true, .conflicts = 100}, {BLAME_LOCK, SECOND}},
    {"the last wait that is free", {TIMED_OUT, 1, .waited_for_lock = true, .overlaps = 19}, {BLAME_LOCK, SECOND}},
    {"too many waits", {TIMED_OUT, 1, .waited_for_lock = true, .overlaps = 20}, {BLAME_MESSAGE}},
    {"a lock and a migration", {TIMED_OUT, 1, .waited_for_lock = true, .met_migration = true}, {BLAME_LOCK, SECOND}},

    {"a view's wait, however long",
     {LOCK_TAKEN, 1, .waited_for_lock = true, .is_view = true, .conflicts = 100, .overlaps = 20},
     {BLAME_BATCH, .batch_limit = 1}},
    {"a view's own error about a lock", {LOCK_TAKEN, 1, .is_view = true, .conflicts = 100}, {BLAME_MESSAGE}},

    {"a migration", {RAISED, 1, .met_migration = true}, {BLAME_MIGRATION}},
    {"too many migrations", {RAISED, 1, .met_migration = true, .overlaps = 20}, {BLAME_MESSAGE}},
    {"an outdated session", {RAISED, 1, .session_outdated = true}, {BLAME_MIGRATION}},
    {"a conflict in an outdated session", {DEADLOCK, 1, .session_outdated = true}, {BLAME_MIGRATION}},
    {"too many outdated sessions", {DEADLOCK, 1, .session_outdated = true, .overlaps = 20}, {BLAME_MESSAGE}},
    {"a handler that a migration has dropped",
     {ERRCODE_UNDEFINED_FUNCTION, 1, .met_migration = true, .consumer_broken = true},
     {BLAME_MIGRATION}},

    {"a missing handler", {ERRCODE_UNDEFINED_FUNCTION, 1, .consumer_broken = true}, {BLAME_CONSUMER}},
    {"a full disk", {ERRCODE_DISK_FULL, 1}, {BLAME_CONSUMER}},
    {"too many waits before the handler",
     {TIMED_OUT, 1, .waited_for_lock = true, .consumer_broken = true, .overlaps = 20},
     {BLAME_CONSUMER}},
    {"another handler", {RAISED, 1, .handler_replaced = true}, {BLAME_CONFLICT}},
    {"too many other handlers", {RAISED, 1, .handler_replaced = true, .conflicts = 100}, {BLAME_MESSAGE}},
};

static const Case batches[] = {
    {"two messages", {RAISED, 2}, {BLAME_BATCH, .batch_limit = 1, .size_matters = true}},
    {"five messages", {RAISED, 5}, {BLAME_BATCH, .batch_limit = 2, .size_matters = true}},
    {"a hundred messages", {RAISED, 100}, {BLAME_BATCH, .batch_limit = 25, .size_matters = true}},
    {"a slow batch", {TIMED_OUT, 100}, {BLAME_BATCH, .batch_limit = 25, .size_matters = true}},
    {"a batch behind a lock", {TIMED_OUT, 100, .waited_for_lock = true}, {BLAME_BATCH, .batch_limit = 25}},
    {"an error after a wait",
     {RAISED, 100, .waited_for_lock = true},
     {BLAME_BATCH, .batch_limit = 25, .size_matters = true}},
    {"a deadlock",
     {DEADLOCK, 100, .waited_for_lock = true},
     {BLAME_BATCH, .batch_limit = 1, .deadlock = true, .size_matters = true}},
    {"a batch of a broken consumer",
     {ERRCODE_DISK_FULL, 8, .consumer_broken = true},
     {BLAME_BATCH, .batch_limit = 2, .size_matters = true}},
};

static void
test_cases(const Case *cases, int count)
{
	for (int i = 0; i < count; i++)
	{
		FailureFacts facts = cases[i].facts;
		const Blame *expected = &cases[i].expected;
		Blame blame;

		facts.timeout_us = 30 * SECOND;
		blame = blame_failure(&facts);
		CHECK_CASE(blame.culprit == expected->culprit && blame.delay_us == expected->delay_us &&
		               blame.batch_limit == expected->batch_limit && blame.deadlock == expected->deadlock &&
		               blame.size_matters == expected->size_matters,
		           cases[i].name);
	}
}

/* The call that failed runs alone.  The earlier ones stay together unless they may have caused the error. */
static void
test_the_cut_at_a_failed_call(void)
{
	static const int codes[] = {RAISED, TIMED_OUT, DEADLOCK, SERIALIZE, ERRCODE_OUT_OF_MEMORY};

	for (int i = 0; i < lengthof(codes); i++)
		for (int count = 2; count <= 20; count++)
			for (int suspect = 0; suspect <= count; suspect++)
			{
				Blame blame = blame_failure(&(FailureFacts){codes[i], count, .suspect = suspect});

				for (int position = 1; position <= count; position++)
				{
					int limit = blame_part_limit(&blame, position);
					bool stays = position < suspect && codes[i] == RAISED;

					CHECK(limit >= 1 && limit < count);
					CHECK(limit == (position == suspect ? 1 : stays ? suspect - 1 : blame.batch_limit));
				}
			}
}

/* Whatever explains its failures, a message is not repeated for ever. */
static void
test_every_repeat_has_a_limit(void)
{
	static const int codes[] = {RAISED, TIMED_OUT, DEADLOCK, SERIALIZE, LOCK_TAKEN, ERRCODE_DISK_FULL};

	for (int i = 0; i < lengthof(codes); i++)
		for (int bits = 0; bits < 32; bits++)
		{
			FailureFacts facts = {.sqlerrcode = codes[i],
			                      .messages = 1,
			                      .waited_for_lock = bits & 1,
			                      .session_outdated = bits & 2,
			                      .met_migration = bits & 4,
			                      .consumer_broken = bits & 8,
			                      .handler_replaced = bits & 16,
			                      .overlaps = MAX_OVERLAPS,
			                      .conflicts = MAX_CONFLICT_REPEATS,
			                      .timeout_us = SECOND};
			bool stops = facts.consumer_broken || codes[i] == ERRCODE_DISK_FULL;

			CHECK(blame_failure(&facts).culprit == (stops ? BLAME_CONSUMER : BLAME_MESSAGE));
		}
}

int
main(void)
{
	RUN(test_cases(single_messages, lengthof(single_messages)));
	RUN(test_cases(batches, lengthof(batches)));
	RUN(test_the_cut_at_a_failed_call());
	RUN(test_every_repeat_has_a_limit());
	return check_report();
}
