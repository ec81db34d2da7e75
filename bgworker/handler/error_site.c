/*
 * error_site.c
 *		Where an error was raised, in a form that may leave the database.
 *
 * PostgreSQL gives an error's context only as text.  It quotes statements and
 * values, which may span lines and so can look like any other line.  Therefore
 * no text is copied from it: the result has only numbers, and names that are
 * found in pg_proc.
 */
#include "error_site.h"

#include "lib/stringinfo.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/syscache.h"
#include "utils/varlena.h"

#define PLPGSQL_PREFIX "PL/pgSQL function "
#define LINE_PREFIX    ") line "
#define SQL_PREFIX     "SQL function \""

#define MAX_FRAMES      10
#define MAX_LINE_NUMBER 99999

static bool
is_function_name(const char *name)
{
	CatCList *candidates;
	bool found;

	if (strlen(name) >= NAMEDATALEN)
		return false;
	candidates = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));
	found = candidates->n_members > 0;
	ReleaseSysCacheList(candidates);
	return found;
}

/* The function that a line of context seems to name, or NULL.  Overwrites the line.  *number is 0 if it has none. */
static const char *
read_frame(char *line, long *number)
{
	char *end;
	List *names;

	*number = 0;
	if (strncmp(line, SQL_PREFIX, strlen(SQL_PREFIX)) == 0)
	{
		char *name = line + strlen(SQL_PREFIX);

		end = strrchr(name, '"');
		return end != NULL ? pnstrdup(name, end - name) : NULL;
	}
	if (strncmp(line, PLPGSQL_PREFIX, strlen(PLPGSQL_PREFIX)) != 0 || (end = strchr(line, '(')) == NULL)
		return NULL;
	if (strstr(end, LINE_PREFIX) != NULL)
		*number = strtol(strstr(end, LINE_PREFIX) + strlen(LINE_PREFIX), NULL, 10);
	*end = '\0';
	return SplitIdentifierString(line + strlen(PLPGSQL_PREFIX), '.', &names) && names != NIL ? llast(names) : NULL;
}

char *
error_site(const char *context)
{
	char *rest = context != NULL ? pstrdup(context) : NULL;
	StringInfoData site;

	initStringInfo(&site);
	for (int frames = 0; rest != NULL && frames < MAX_FRAMES;)
	{
		long number;
		const char *name = read_frame(strsep(&rest, "\n"), &number);

		if (name == NULL || !is_function_name(name))
			continue;
		appendStringInfo(&site, "%s%s", frames++ > 0 ? ", " : "", quote_identifier(name));
		if (number > 0 && number <= MAX_LINE_NUMBER)
			appendStringInfo(&site, " line %ld", number);
	}
	return site.len > 0 ? site.data : NULL;
}
