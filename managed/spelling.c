/*
 * spelling.c
 *		Warnings about misspelt environment variables.
 *
 * A variable that nobody reads has no effect, and so nothing else would show the
 * mistake.  It is only a warning, because other programs may use the prefix too.
 * Values are never logged, since they may be passwords.
 */
#include "spelling.h"

#include "base/runtime.h"

#define PREFIX     "ACEMQ_"
#define NAME_CHARS "ABCDEFGHIJKLMNOPQRSTUVWXYZ_"
#define MAX_NAME   64

/* A name without the prefix counts as misspelt if so few edits make it a known one. */
#define MAX_EDITS 2

extern char **environ;

/* The Levenshtein distance, ignoring the case of `name`.  `known` is shorter than MAX_NAME. */
static int
edit_distance(const char *name, const char *known)
{
	int length = (int) strlen(known);
	int row[MAX_NAME];

	for (int i = 0; i <= length; i++)
		row[i] = i;
	for (const char *c = name; *c != '\0'; c++)
	{
		int diagonal = row[0]++;

		for (int i = 1; i <= length; i++)
		{
			int replacing = diagonal + (pg_ascii_toupper(*c) != (unsigned char) known[i - 1]);

			diagonal = row[i];
			row[i] = Min(replacing, Min(row[i], row[i - 1]) + 1);
		}
	}
	return row[length];
}

static void
check_name(const char *name, const char *help)
{
	const char *nearest = NULL;
	int fewest = PG_INT32_MAX;

	for (const char *word = strstr(help, PREFIX); word != NULL; word = strstr(word + 1, PREFIX))
	{
		const char *known = pnstrdup(word, Min(strspn(word, NAME_CHARS), MAX_NAME - 1));
		int edits = edit_distance(name, known);

		if (strcmp(name, known) == 0)
			return;
		if (edits < fewest)
		{
			nearest = known;
			fewest = edits;
		}
	}
	if (fewest <= MAX_EDITS || pg_strncasecmp(name, PREFIX, strlen(PREFIX)) == 0)
		log_line("warning: environment variable %s is ignored; the nearest one that exists is %s", name, nearest);
}

void
spelling_check_environment(const char *help)
{
	for (char **entry = environ; *entry != NULL; entry++)
	{
		const char *name = pnstrdup(*entry, strcspn(*entry, "="));

		/* Kubernetes sets such variables for a service whose name begins with "acemq". */
		if (strstr(name, "_SERVICE_") == NULL && strstr(name, "_PORT") == NULL)
			check_name(name, help);
	}
}
