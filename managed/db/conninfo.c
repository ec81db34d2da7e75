/*
 * conninfo.c
 *		Say what is wrong with the database's connection string, without showing a password.
 *
 * libpq's errors quote what it could not read.  If a password has special characters
 * that were not escaped, that can be a part of it.  So only the name of a parameter
 * is passed on, and only if it stands where no password can reach.
 */
#include "conninfo.h"

#include "base/runtime.h"

#include "libpq-fe.h"

#define MALFORMED "a URL begins with postgresql://, and special characters in its password are percent-encoded"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-"
#define SPACES          " \t\n\r\f\v"

/* The parameter that an error of libpq is about, or NULL.  The program sets no locale, so the error is in English. */
static char *
refused_parameter(const char *error)
{
	static const char *const leads[] = {"URI query parameter: \"", "invalid connection option \""};

	for (int i = 0; i < lengthof(leads); i++)
	{
		const char *lead = strstr(error, leads[i]);
		const char *name = lead != NULL ? lead + strlen(leads[i]) : "";
		int len = (int) strspn(name, NAME_CHARACTERS);

		if (len > 0 && strcmp(name + len, "\"\n") == 0)
			return psprintf("%.*s", len, name);
	}
	return NULL;
}

/* The first place, from `from` on, at which this whole word stands like a parameter's name; or NULL. */
static const char *
find_parameter(const char *dbname, const char *from, const char *name)
{
	for (const char *at = strstr(from, name); at != NULL; at = strstr(at + 1, name))
		if ((at == dbname || strchr("?&'" SPACES, at[-1]) != NULL) && strspn(at, NAME_CHARACTERS) == strlen(name))
			return at;
	return NULL;
}

static bool
follows(const char *dbname, const char *name, const char *other)
{
	const char *at = find_parameter(dbname, dbname, other);

	return at != NULL && find_parameter(dbname, at + 1, name) != NULL;
}

static const char *
explain_error(const char *dbname, const char *error)
{
	const char *name = refused_parameter(error);
	const char *at = name != NULL ? find_parameter(dbname, dbname, name) : NULL;

	if (at == NULL)
		return MALFORMED;
	/* The password of a URL may last until the last "@". */
	if (strstr(dbname, "://") != NULL && strchr(at, '@') != NULL)
		return "libpq refuses a parameter, or the password has special characters that are not percent-encoded";
	if (follows(dbname, name, "password") || follows(dbname, name, "sslpassword"))
		return "libpq refuses a parameter after the password; remove it, or escape the password's special characters";
	if (strstr(error, "key/value separator") != NULL)
		return psprintf("parameter \"%s\" must have the form name=value, with any \"=\" in the value written as %%3D",
		                name);
	return psprintf("libpq does not know parameter \"%s\"; correct it, or remove it if it is for another driver", name);
}

/* Would libpq take a part of the password for the host or the database?  Its errors would then quote that. */
static bool
splits_password(const char *dbname)
{
	const char *authority = strstr(dbname, "://");
	const char *rest = authority != NULL ? strpbrk(authority + 3, "@/") : NULL;

	return rest != NULL && memchr(rest + 1, '@', strcspn(rest + 1, "=")) != NULL;
}

const char *
conninfo_problem(const char *dbname)
{
	const char *problem = NULL;
	char *error = NULL;

	if (strstr(dbname, "://") == NULL && strchr(dbname, '=') == NULL)
		return NULL;
	if (splits_password(dbname))
		return MALFORMED;
	PQconninfoFree(PQconninfoParse(dbname, &error));
	if (error != NULL)
		problem = explain_error(dbname, error);
	PQfreemem(error);
	return problem;
}
