/*
 * pool.c
 *		The handler processes of a database, shared between its consumers.
 *
 * A process is lent to one consumer until it has answered all its jobs, so no
 * message queues behind another consumer's handler.  Consumers without a
 * process wait in line; while any does, every loan ends after a time slice.  A
 * process is connected as one role, so it is replaced to serve another.
 *
 * Databases share the server's background workers in the same way: a pool
 * without a process joins a queue, and while any waits, the processes of the
 * other pools exit as soon as they are idle or have had their turn.
 *
 * A process that calls endpoints takes nothing from the server.  So only a consumer's
 * concurrency limits those, nobody waits for one, and they do not count as the pool's size.
 */
#include "pool.h"

#include "config/settings.h"

#define TIME_SLICE_MS  100
#define START_AGAIN_MS 1000 /* after the server had no free slot */
#define START_FIRST_MS 50   /* the same for an empty pool, which the others make room for */
#define TURN_MS        250

/* A process does not announce every result, and the job after one may take long. */
#define POLL_MS 20

/* The jobs behind one that runs this long go to the consumer's other processes. */
#define LONG_JOB_MS 50

/* Replacing a process costs a fork and cold caches.  It has to be idle, or somebody has to wait, this long. */
#define REPLACE_IDLE_MS 1000
#define REPLACE_WAIT_MS 200

typedef struct Member
{
	HandlerProcess *process; /* NULL: this position is free */
	Oid role;
	bool dismissed;
	Borrower *borrower; /* of a dismissed process: who gets its successor */
	TimestampTz since;  /* lent, or idle */
	TimestampTz started_at;
	TimestampTz answered_at;
	int promised; /* deliveries that must follow those which it has got in this step, because they have their keys */
} Member;

/* The processes that call endpoints have the positions after the others. */
#define MAX_CALLERS (ACEMQ_MAX_CONSUMERS * ACEMQ_MAX_HANDLERS)

static Member members[ACEMQ_MAX_HANDLERS + MAX_CALLERS];
static Member *members_end = members; /* past the last position ever used */
static int size = 0;
static TimestampTz start_failed_at = 0;
static dlist_head waiting = DLIST_STATIC_INIT(waiting);
static bool must_yield = false; /* to another database, as of this step */

static ProcessKind
kind_of(const Member *member)
{
	return member - members < ACEMQ_MAX_HANDLERS ? PROCESS_HANDLER : PROCESS_CALLER;
}

/* Must the process exit, even if there is work for it? */
static bool
is_surplus(const Member *member, StepClock *clock)
{
	if (kind_of(member) == PROCESS_CALLER)
		return false;
	return member - members >= acemq_max_handlers || (must_yield && step_elapsed(clock, member->started_at, TURN_MS));
}

/* Tell an idle process to exit.  It keeps its position until it has. */
static void
dismiss(Member *member)
{
	process_dismiss(member->process);
	member->dismissed = true;
}

/* Start a process in a free position. */
static bool
start(Member *member, Oid role, StepClock *clock)
{
	members_end = Max(members_end, member + 1);

	member->process = process_start(kind_of(member), role, (int) (member - members));
	member->role = role;
	member->started_at = clock->now;
	member->dismissed = false;
	if (kind_of(member) == PROCESS_CALLER)
		return true;
	start_failed_at = member->process != NULL ? 0 : clock->now;
	size += member->process != NULL;
	return member->process != NULL;
}

/* One more process, if the pool may grow. */
static Member *
grow(Oid role, StepClock *clock)
{
	Member *member = members;

	if (size >= acemq_max_handlers || !step_elapsed(clock, start_failed_at, size > 0 ? START_AGAIN_MS : START_FIRST_MS))
		return NULL;
	while (member->process != NULL)
		member++;
	return start(member, role, clock) ? member : NULL;
}

/* The same for endpoints. */
static Member *
add_caller(Oid role, StepClock *clock)
{
	for (Member *member = members + ACEMQ_MAX_HANDLERS; member < members + lengthof(members); member++)
		if (member->process == NULL && start(member, role, clock))
			return member;
	return NULL;
}

/* Running, and lent to nobody. */
static bool
is_idle(const Member *member)
{
	return member->process != NULL && !member->dismissed && member->borrower == NULL;
}

/* Always the first one, so that the others time out when there is little to do. */
static Member *
find_idle(const Borrower *borrower)
{
	for (Member *member = members; member < members_end; member++)
		if (is_idle(member) && kind_of(member) == borrower->kind && member->role == borrower->role)
			return member;
	return NULL;
}

/* Dismiss the longest idle process, unless the borrower had better wait for one of its own role. */
static Member *
make_room(const Borrower *borrower, StepClock *clock)
{
	Member *oldest = NULL;
	bool role_is_served = false;

	for (Member *member = members; member < members_end && kind_of(member) == PROCESS_HANDLER; member++)
	{
		role_is_served |= member->borrower != NULL && member->borrower->role == borrower->role;
		if (is_idle(member) && (oldest == NULL || member->since < oldest->since))
			oldest = member;
	}
	if (oldest == NULL)
		return NULL;
	if (role_is_served && !step_elapsed(clock, oldest->since, REPLACE_IDLE_MS) &&
	    (borrower->waiting_since == 0 || !step_elapsed(clock, borrower->waiting_since, REPLACE_WAIT_MS)))
		return NULL;
	dismiss(oldest);
	return oldest;
}

/* Take a borrower out of the line. */
static void
stop_waiting(Borrower *borrower)
{
	if (borrower->waiting_since != 0)
		dlist_delete(&borrower->waiting_node);
	borrower->waiting_since = 0;
}

/* Lend one more process, if there is any.  NULL also if it has yet to be replaced. */
static Member *
lend(Borrower *borrower, StepClock *clock)
{
	Member *member = find_idle(borrower);

	if (member == NULL && must_yield)
		return NULL;
	if (member == NULL)
		member = borrower->kind == PROCESS_CALLER ? add_caller(borrower->role, clock) : grow(borrower->role, clock);
	if (member == NULL && borrower->kind == PROCESS_HANDLER)
		member = make_room(borrower, clock);
	if (member == NULL)
		return NULL;

	member->borrower = borrower;
	member->since = clock->now;
	borrower->processes++;
	stop_waiting(borrower);
	return member->dismissed ? NULL : member;
}

/* End a loan, if there is one. */
static void
take_back(Member *member, StepClock *clock)
{
	if (member->borrower == NULL)
		return;
	member->borrower->processes--;
	member->borrower = NULL;
	member->since = clock->now;
}

/* Keep jobs from waiting behind a long one. */
static void
relieve(Member *member, PoolResultCallback callback, StepClock *clock)
{
	static const JobResult not_run = {.status = JOB_NOT_RUN};
	Delivery *delivery;

	if (member->borrower->max_processes > 1 && process_has_begun(member->process) &&
	    step_elapsed(clock, Max(member->since, member->answered_at), LONG_JOB_MS))
		while ((delivery = process_reclaim(member->process)) != NULL)
			callback(member->borrower->owner, delivery, &not_run, clock);
}

/* Report the results of one process, and clear up if it has ended. */
static void
collect(Member *member, PoolResultCallback callback, StepClock *clock)
{
	bool ended = process_has_ended(member->process);
	const JobResult *result;
	Delivery *delivery;

	while ((result = process_take_result(member->process, &delivery)) != NULL)
	{
		member->answered_at = clock->now;
		if (delivery != NULL || result->absorbed > 0)
			callback(member->borrower->owner, delivery, result, clock);
	}
	if (process_load(member->process) > 0)
		relieve(member, callback, clock);
	else if (!member->dismissed)
		take_back(member, clock);

	if (ended)
	{
		process_free(member->process);
		member->process = NULL;
		if (kind_of(member) == PROCESS_HANDLER)
			size--;
		if (member->borrower != NULL && !start(member, member->borrower->role, clock))
			take_back(member, clock);
	}
	else if (is_idle(member) && is_surplus(member, clock))
		dismiss(member);
}

void
pool_collect(PoolResultCallback callback, StepClock *clock)
{
	dlist_mutable_iter iter;

	must_yield = processes_must_yield(clock->now);
	for (Member *member = members; member < members_end; member++)
		if (member->process != NULL)
			collect(member, callback, clock);
	dlist_foreach_modify (iter, &waiting)
		(void) lend(dlist_container(Borrower, waiting_node, iter.cur), clock);
}

/* Does anybody wait for a process of the kind that this borrower takes? */
static bool
has_rivals(const Borrower *borrower)
{
	return borrower->kind == PROCESS_HANDLER && !dlist_is_empty(&waiting);
}

static bool
has_room(const Member *member, const Borrower *borrower)
{
	return member->borrower == borrower && !member->dismissed &&
	       process_has_room(member->process, borrower->max_load, borrower->max_bytes);
}

static int
expected_load(const Member *member)
{
	return process_load(member->process) + member->promised;
}

/* Of the borrower's processes that have room, the one with the fewest jobs. */
static Member *
least_loaded(const Borrower *borrower)
{
	Member *best = NULL;

	for (Member *member = members; member < members_end; member++)
		if (has_room(member, borrower) && (best == NULL || expected_load(member) < expected_load(best)))
			best = member;
	return best;
}

/*
 * A process that is about to be sent less than a full batch, or NULL.  What it is promised counts
 * too.  Otherwise the first batch of a backlog would take all keys, and their process would keep them.
 */
static Member *
partly_filled(const Borrower *borrower)
{
	for (Member *member = members; member < members_end; member++)
		if (has_room(member, borrower) && process_unsent(member->process) % borrower->batch_size != 0 &&
		    member->promised < borrower->batch_size)
			return member;
	return NULL;
}

/* Nobody gets a second process while somebody has none. */
static bool
may_borrow(const Borrower *borrower)
{
	return borrower->processes < (has_rivals(borrower) ? 1 : borrower->max_processes);
}

static Member *
choose(Borrower *borrower, StepClock *clock)
{
	Member *best = partly_filled(borrower);
	Member *another = NULL;

	/* Consecutive messages stay together, so that one acknowledgement covers them. */
	if (best != NULL)
		return best;
	best = least_loaded(borrower);
	if (best != NULL && process_load(best->process) == 0)
		return best;

	if (may_borrow(borrower))
		another = lend(borrower, clock);
	if (borrower->processes == 0 && borrower->waiting_since == 0)
	{
		borrower->waiting_since = clock->now;
		dlist_push_tail(&waiting, &borrower->waiting_node);
	}
	return another != NULL ? another : best;
}

HandlerProcess *
pool_choose(Borrower *borrower, int followers, StepClock *clock)
{
	Member *member = choose(borrower, clock);

	if (member == NULL)
		return NULL;
	member->promised += followers;
	return member->process;
}

bool
pool_has_spare(const Borrower *borrower)
{
	return may_borrow(borrower) && borrower->pause_us == 0 &&
	       (borrower->kind == PROCESS_CALLER || size < acemq_max_handlers || find_idle(borrower) != NULL);
}

/* Send a process its jobs, and end its time slice if it is needed elsewhere. */
static void
feed(Member *member, StepClock *clock)
{
	bool needed = has_rivals(member->borrower) || is_surplus(member, clock);

	process_send(member->process, member->borrower->wake_every);
	if (needed && process_has_begun(member->process) && step_elapsed(clock, member->since, TIME_SLICE_MS))
		process_recall(member->process);
	step_again_in(clock, POLL_MS);
}

void
pool_send(StepClock *clock)
{
	for (Member *member = members; member < members_end; member++)
	{
		member->promised = 0;
		if (member->process == NULL || member->dismissed)
			continue;
		if (process_load(member->process) > 0)
			feed(member, clock);
		else if (member->borrower != NULL)
			step_again_in(clock, 0); /* lent in vain: pool_collect() takes it back */
		else if (must_yield || step_elapsed(clock, member->since, process_idle_timeout_ms(member->process)))
			dismiss(member);
	}
	processes_set_waiting(size == 0 && !dlist_is_empty(&waiting), clock->now);
	if (!dlist_is_empty(&waiting))
		step_again_in(clock, PROCESS_WAIT_RENEW_MS);
}

void
pool_withdraw(Borrower *borrower)
{
	stop_waiting(borrower);
	for (Member *member = members; member < members_end; member++)
		if (member->borrower == borrower)
			process_recall(member->process);
}

int
pool_blocker(const Borrower *borrower)
{
	int blocker = -1;

	for (Member *member = members; member < members_end && blocker < 0; member++)
		if (member->borrower == borrower && !member->dismissed)
			blocker = process_blocker(member->process);
	return blocker;
}

TimestampTz
pool_silent_since(const Borrower *borrower)
{
	TimestampTz earliest = DT_NOEND;

	for (Member *member = members; member < members_end && borrower->processes > 0; member++)
		if (member->borrower == borrower && !member->dismissed && process_load(member->process) > 0)
			earliest = Min(earliest, Max(member->since, member->answered_at));
	return earliest;
}

int
pool_size(void)
{
	return size;
}

bool
pool_lacks_slots(void)
{
	return (start_failed_at != 0 || must_yield) && size < acemq_max_handlers;
}
