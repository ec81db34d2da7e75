/*
 * as_owner.c
 *		Run our own statements with the rights of the extension's owner.
 *
 * May depend on: our_table.h.
 */
#include "as_owner.h"

#include "our_table.h"

#include "access/table.h"
#include "miscadmin.h"
#include "utils/guc.h"

/* Three hits in the system caches, so there is nothing to cache here. */
Oid
as_owner_role(void)
{
	Oid owner = our_table_owner(our_table_id("outbox"));

	if (!OidIsValid(owner))
		our_table_missing("outbox");
	return owner;
}

/*
 * The owner of the table and not pg_extension.extowner: the two are the same
 * unless an administrator gave the table away, and then nobody's triggers may
 * run with more rights than the table's owner has.
 *
 * The search path is changed too: an operator in a schema of the caller's must
 * not be taken for ours, nor one that a trigger of the owner's means.
 */
void
as_owner_begin_of(AsOwner *save, Relation table)
{
	GetUserIdAndSecContext(&save->user, &save->sec_context);
	save->guc_nest_level = NewGUCNestLevel();
	SetUserIdAndSecContext(table->rd_rel->relowner,
	                       save->sec_context | SECURITY_LOCAL_USERID_CHANGE | SECURITY_RESTRICTED_OPERATION);
	(void) set_config_option("search_path", "pg_catalog, pg_temp", PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
	                         false);
}

/*
 * With the lock: a transaction hears of a new owner only when it takes one, and
 * the new owner's triggers must not run with the rights of the old one.
 */
void
as_owner_begin(AsOwner *save, LOCKMODE lock)
{
	Relation outbox = our_table_open("outbox", lock);

	as_owner_begin_of(save, outbox);
	table_close(outbox, NoLock);
}

void
as_owner_end(AsOwner *save)
{
	AtEOXact_GUC(false, save->guc_nest_level);
	SetUserIdAndSecContext(save->user, save->sec_context);
}
