/*
 * idempotency_args.c
 *		The arguments of the idempotency functions: checks and defaults.
 *
 * May depend on: guc.h, sql_args.h, uuid.h, compat.h.
 */
#include "idempotency_args.h"

#include "base/compat.h"
#include "base/uuid.h"
#include "config/guc.h"
#include "db/sql_args.h"

#include "mb/pg_wchar.h"
#include "utils/builtins.h"

#define MIN_SPAN_MS 1

text *
idempotency_key_arg(FunctionCallInfo fcinfo)
{
	return arg_short_text(fcinfo, 0, "key", ACEMQ_MAX_IDEMPOTENCY_KEY,
	                      "Use a hash of a longer key, for example encode(sha256(convert_to(key, 'UTF8')), 'hex').");
}

/* Static and not in a transaction's memory: the owner of a claim must be able to come back to it after a rollback. */
static const char *
session_owner(void)
{
	static char owner[UUID_TEXT_LEN + 1] = "";

	if (acemq_owner[0] != '\0')
		return acemq_owner;
	if (owner[0] == '\0')
		uuid_v4(owner);
	return owner;
}

text *
idempotency_owner_arg(FunctionCallInfo fcinfo, int n)
{
	if (PG_ARGISNULL(n))
	{
		const char *name = session_owner();

		/* Nobody has verified the bytes of a setting: it may come from a file, or from a database of another encoding. */
		(void) pg_verify_mbstr(GetDatabaseEncoding(), name, strlen(name), false);
		return cstring_to_text(name);
	}

	return arg_short_text(fcinfo, n, "owner", ACEMQ_MAX_OWNER, "Name the attempt, for example by a UUID.");
}

TimeOffset
idempotency_lease_arg(FunctionCallInfo fcinfo, int n)
{
	int64 ms = PG_ARGISNULL(n) ? acemq_idempotency_lease : arg_interval_ms(fcinfo, n, "lease", MIN_SPAN_MS);

	return ms * 1000;
}

TimeOffset
idempotency_retention_arg(FunctionCallInfo fcinfo, int n)
{
	if (PG_ARGISNULL(n))
		return acemq_idempotency_retention * USECS_PER_SEC;
	return arg_interval_ms(fcinfo, n, "retention", MIN_SPAN_MS) * 1000;
}
