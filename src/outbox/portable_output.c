/*
 * portable_output.c
 *		Settings under which every writer's trigger renders a value alike, as in postgres_fdw.
 */
#include "portable_output.h"

#include "miscadmin.h"
#include "pgtime.h"
#include "utils/builtins.h"
#include "utils/bytea.h"
#include "utils/float.h"
#include "utils/guc.h"

/* Change a setting until AtEOXact_GUC(); NULL restores its value at login. */
static void
override_if(bool needed, const char *name, const char *value)
{
	if (needed)
		(void) set_config_option(name, value, PGC_USERSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
}

int
portable_output_begin(bool has_object_names, bool has_money)
{
	int level = NewGUCNestLevel();
	long offset;

	override_if(DateStyle != USE_ISO_DATES, "datestyle", "ISO");
	override_if(IntervalStyle != INTSTYLE_POSTGRES, "intervalstyle", "postgres");
	override_if(!pg_get_timezone_offset(session_timezone, &offset) || offset != 0, "timezone", "GMT");
	override_if(extra_float_digits < 1, "extra_float_digits", "1");
	override_if(bytea_output != BYTEA_OUTPUT_HEX, "bytea_output", "hex");
	override_if(quote_all_identifiers, "quote_all_identifiers", "off");
	override_if(has_object_names, "search_path", "pg_catalog, pg_temp");
	/* The locale says what the stored number means, so there is no neutral one. */
	override_if(has_money, "lc_monetary", NULL);
	return level;
}
