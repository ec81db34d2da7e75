/*
 * fence.c
 *		Whether this database may talk to the broker, as table acemq.identity says.
 */
#include "fence.h"

#include "access/table.h"
#include "access/tableam.h"
#include "access/xact.h"
#include "access/xlog.h"
#include "catalog/namespace.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"
#include "utils/snapmgr.h"

#include "base/compat.h"
#include "config/guc.h"
#include "db/store_table.h"
#include "fence/identity.h"
#include "fence/restored.h"
#include "place.h"

static FenceState state = FENCE_UNKNOWN;

/* Nothing of its owner's runs when it is read here, so it does not matter who that is. */
static Relation
open_identity(void)
{
	Oid table = get_relname_relid(store_identity.name, get_namespace_oid(ACEMQ_SCHEMA, false));
	Relation rel = OidIsValid(table) ? try_table_open(table, AccessShareLock) : NULL;

	if (rel == NULL || !store_table_has_form(rel, &store_identity))
		store_table_refuse(&store_identity);
	return rel;
}

/*
 * The table has one row, two or three in a restored copy, so it is read as a heap scan:
 * this is asked in every turn that reads rows, and an idle worker should cost
 * one statement per poll.
 */
void
fence_read(void)
{
	Relation rel = open_identity();
	/* After the lock: to a snapshot from before a TRUNCATE the table would look empty. */
	Snapshot snapshot = RegisterSnapshot(GetLatestSnapshot());
	TableScanDesc scan = compat_table_beginscan(rel, snapshot);
	TupleTableSlot *slot = table_slot_create(rel, NULL);
	FenceState fence = FENCE_OPEN;
	bool own_row = false;

	while (table_scan_getnextslot(scan, ForwardScanDirection, slot))
	{
		bool isnull;
		uint64 system = (uint64) DatumGetInt64(slot_getattr(slot, 1, &isnull));
		Oid database = DatumGetObjectId(slot_getattr(slot, 2, &isnull));
		bool paused = DatumGetBool(slot_getattr(slot, 3, &isnull));

		if (system != GetSystemIdentifier() || database != MyDatabaseId)
			fence = FENCE_COPY;
		else
		{
			own_row = true;
			if (paused && fence == FENCE_OPEN)
				fence = FENCE_PAUSED;
		}
	}
	ExecDropSingleTupleTableSlot(slot);
	table_endscan(scan);
	UnregisterSnapshot(snapshot);
	table_close(rel, NoLock);
	state = own_row ? fence : FENCE_COPY;
}

void
fence_as_copy(void)
{
	MemoryContext caller = CurrentMemoryContext;

	StartTransactionCommand();
	PushActiveSnapshot(GetTransactionSnapshot());
	identity_mark_copy();
	ForceSyncCommit();
	PopActiveSnapshot();
	CommitTransactionCommand();
	MemoryContextSwitchTo(caller);
}

void
fence_if_restored(bool has_extension)
{
	if (!restored_is_pending())
		return;
	if (has_extension)
		fence_as_copy();
	restored_forget();
}

bool
fence_may_connect(void)
{
	return acemq_relay && state == FENCE_OPEN;
}

/* Only the broker can tell whether a database that has moved is a copy. */
FenceState
fence_state(void)
{
	bool has_broker = acemq_url != NULL && acemq_url[0] != '\0';

	return place_has_changed() && has_broker && fence_may_connect() ? FENCE_UNKNOWN : state;
}

bool
fence_may_run(void)
{
	return acemq_relay && fence_state() == FENCE_OPEN;
}
