/*
 * lastval.c
 *		Keep lastval() for a writer whose trigger adds a message.
 */
#include "lastval.h"

#include "db/our_table.h"

#include "catalog/pg_authid.h"
#include "commands/sequence.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/resowner.h"

/*
 * Null if lastval() is not defined, or the role may not read it.  Only an error says so.  Rolling back
 * a subtransaction would walk all deferred triggers of the transaction, for each row.  These two errors
 * leave nothing behind but the open sequence, which a resource owner of our own closes.
 */
static NullableDatum
read_as(Oid role)
{
	MemoryContext memory = CurrentMemoryContext;
	ResourceOwner outer = CurrentResourceOwner;
	ResourceOwner own = ResourceOwnerCreate(outer, "acemq lastval");
	volatile NullableDatum last = {.value = Int64GetDatum(0), .isnull = true};
	Oid user;
	int context;

	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(role, context | SECURITY_LOCAL_USERID_CHANGE);
	CurrentResourceOwner = own;
	PG_TRY();
	{
		last.value = DirectFunctionCall1(lastval, (Datum) 0);
		last.isnull = false;
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(memory);
		if (geterrcode() != ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE && geterrcode() != ERRCODE_INSUFFICIENT_PRIVILEGE)
			PG_RE_THROW();
		FlushErrorState();
		for (int phase = RESOURCE_RELEASE_BEFORE_LOCKS; phase <= RESOURCE_RELEASE_AFTER_LOCKS; phase++)
			ResourceOwnerRelease(own, phase, false, false);
	}
	PG_END_TRY();
	CurrentResourceOwner = outer;
	ResourceOwnerDelete(own);
	SetUserIdAndSecContext(user, context);
	return last;
}

NullableDatum
lastval_save(void)
{
	NullableDatum last;

	if (DatumGetInt32(DirectFunctionCall1(pg_trigger_depth, (Datum) 0)) == 0)
		return (NullableDatum){.isnull = true};
	last = read_as(GetUserId());
	/* The trigger's function may be SECURITY DEFINER. */
	if (last.isnull && GetOuterUserId() != GetUserId())
		last = read_as(GetOuterUserId());
	return (NullableDatum){.value = last.value};
}

/*
 * lastval() returns what this session last saw of the sequence for which it last called nextval().
 * The second setval() leaves that as it is, and hides the value from pg_sequences.
 */
void
lastval_restore(NullableDatum saved)
{
	Oid sequence;
	Oid user;
	int context;

	if (saved.isnull)
		return;
	sequence = our_table_id("state_lastval");
	(void) nextval_internal(sequence, false);
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, context | SECURITY_LOCAL_USERID_CHANGE);
	(void) DirectFunctionCall2(setval_oid, ObjectIdGetDatum(sequence), saved.value);
	(void) DirectFunctionCall3(setval3_oid, ObjectIdGetDatum(sequence), Int64GetDatum(0), BoolGetDatum(false));
	SetUserIdAndSecContext(user, context);
}
