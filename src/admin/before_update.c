/*
 * before_update.c
 *		C symbols that the SQL objects of 0.1.0 and 0.2.0 name.
 *
 * These functions are written in SQL now.  The symbols are called only between
 * the server's restart and ALTER EXTENSION acemq UPDATE.
 */
#include "base/acemq.h"

#include "fmgr.h"

PG_FUNCTION_INFO_V1(acemq_grant_access);
PG_FUNCTION_INFO_V1(acemq_revoke_access);

Datum
acemq_grant_access(PG_FUNCTION_ARGS)
{
	ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
	                errmsg("cannot grant or revoke a privilege set before the extension is updated"),
	                errhint("Run ALTER EXTENSION acemq UPDATE.")));
}

Datum
acemq_revoke_access(PG_FUNCTION_ARGS)
{
	return acemq_grant_access(fcinfo);
}
