/*
 * stall.c
 *		Which errors of a local step stall its run, and do not fail the step.
 *
 * Broken code would have every run compensated, which cannot be undone, so such
 * a run waits for the fix.  An error in one run's data will never be fixed, so it
 * fails the step.  The SQLSTATE mostly tells them apart.  Where PostgreSQL uses one
 * for both, the file or function that has raised the error does.
 */
#include "stall.h"

#include "common/string.h"

typedef enum Outcome
{
	FAILS,
	STALLS
} Outcome;

typedef struct Rule
{
	const char *sqlstate; /* or a class, or "" for any */
	Outcome outcome;
	const char *sources; /* names of C functions and files, separated by spaces; NULL: any */
	const char *message; /* as the server spells it for translation; NULL: any */
} Rule;

/* The first rule that matches decides.  An error that matches none fails the step. */
static const Rule rules[] = {
    /* A row violates a row-level security policy. */
    {"42501", FAILS, "ExecWithCheckOptions"},

    /* A name is empty, invalid, too long, reserved or taken.  The parser reports a column that a query lists twice. */
    {"42601", FAILS, "scan.l", "zero-length delimited identifier"},
    {"42602", FAILS},
    {"42622", FAILS},
    {"42939", FAILS},
    {"42701", FAILS, "heap.c tablecmds.c"},
    {"42710", FAILS},
    {"42723", FAILS},
    {"42P04", FAILS},
    {"42P06", FAILS},
    {"42P07", FAILS},

    /* A value is malformed, in a data type of the server or of a common extension. */
    {"42601", FAILS, "tsquery.c tsvector_parser.c jsonpath.c jsonpath_gram.y jsonpath_scan.l formatting.c"},
    {"42601", FAILS, "varlena.c mbutils.c rangetypes.c xml.c"},
    {"42601", FAILS, "_int_bool.c hstore_io.c ltree_io.c ltxtquery_io.c segscan.l"},
    {"XX000", FAILS, "hstore_io.c lwgeom_pg.c"},

    /* A function has no result for this value: NaN as an integer, an array with more dimensions, or over 1 GB. */
    {"0A000", FAILS, "numeric.c pg_lsn.c date.c timestamp.c formatting.c geo_ops.c jsonpath_exec.c jsonpath_gram.y"},
    {"0A000", FAILS, "array_userfuncs.c arrayfuncs.c"},
    {"XX000", FAILS, NULL, "invalid memory alloc request size"},

    /* A value names a large object that does not exist, or bounds that a partition cannot have. */
    {"42704", FAILS, "inv_api.c be-fsstubs.c pg_largeobject.c"},
    {"42P17", FAILS, "partbounds.c"},

    /* The role of SET ROLE, or a key, is missing. */
    {"22023", STALLS, "call_string_check_hook", "role \"%s\" does not exist"},
    {"AQ010", STALLS, "report_missing_key"},
    {"AQ011", STALLS},

    /* A function does what none may do, or does not end as it must. */
    {"0Z", STALLS},
    {"25001", STALLS},
    {"26", STALLS},
    {"2D", STALLS},
    {"2F", STALLS},
    {"34", STALLS},
    {"39P", STALLS},
    {"55P02", STALLS},

    /* Something is unsupported, missing, forbidden or misspelled. */
    {"0A", STALLS},
    {"3F", STALLS},
    {"42", STALLS},

    /* The server lacks resources, or is damaged. */
    {"53", STALLS},
    {"58", STALLS},
    {"F0", STALLS},
    {"XX", STALLS},
};

static bool
is_listed(const char *name, const char *list)
{
	return name != NULL && strstr(psprintf(" %s ", list), psprintf(" %s ", name)) != NULL;
}

/* Only a whole format has a translation.  It may have one %s, which stands for any text. */
static bool
says(const char *message, const char *format)
{
	const char *translated = _(format);
	const char *gap = strstr(translated, "%s");

	if (gap == NULL)
		return strstr(message, translated) != NULL;
	return strncmp(message, translated, gap - translated) == 0 && pg_str_endswith(message, gap + strlen("%s"));
}

static bool
matches(const Rule *rule, const ErrorData *error)
{
	if (strncmp(unpack_sql_state(error->sqlerrcode), rule->sqlstate, strlen(rule->sqlstate)) != 0)
		return false;
	if (rule->sources != NULL && !is_listed(error->funcname, rule->sources) &&
	    !is_listed(error->filename, rule->sources))
		return false;
	return rule->message == NULL || (error->message != NULL && says(error->message, rule->message));
}

/*
 * Does a trigger of ours refuse its arguments or its view?  It has RAISE and SQLSTATEs in
 * common with the step, so the context tells: its first line names where the error arose.
 */
static bool
is_trigger_fault(const ErrorData *error)
{
	const char *context = error->context != NULL ? error->context : "";
	const char *sqlstate = unpack_sql_state(error->sqlerrcode);

	if (!is_listed(sqlstate, "0A000 22001 22023 39P01") && strncmp(sqlstate, "42", 2) != 0)
		return false;
	if (is_listed(error->filename, "outbox_trigger.c"))
		return true;
	return (strstr(context, "acemq.state_trigger()") != NULL || strstr(context, "acemq.outbox_trigger()") != NULL) &&
	       strstr(pnstrdup(context, strcspn(context, "\n")), "acemq.") != NULL &&
	       (is_listed(error->funcname, "exec_stmt_raise parse_ident") || is_listed(error->filename, "outbox_args.c"));
}

bool
error_is_own(const ErrorData *error)
{
	return (is_listed(error->funcname, "exec_stmt_raise") && !is_trigger_fault(error)) ||
	       error->sqlerrcode == ERRCODE_ACEMQ_REJECT ||
	       (error->sqlerrcode == ERRCODE_INTERNAL_ERROR && is_listed(error->filename, "plpy_elog.c"));
}

bool
error_stalls_run(const ErrorData *error)
{
	if (is_trigger_fault(error))
		return true;

	/* What the function raises itself is its decision. */
	if (error_is_own(error))
		return false;
	for (int i = 0; i < lengthof(rules); i++)
	{
		if (matches(&rules[i], error))
			return rules[i].outcome == STALLS;
	}
	return false;
}
