/*
 * retry_after.c
 *		Reading the header Retry-After of an endpoint's answer.
 *
 * HTTP allows whole seconds or a date in GMT.  Applications also send fractions, Unix times, and dates as their
 * language prints them.  A delay that is too long silently holds a key, while a short one only costs a request.
 * So a value counts only if all of it is understood.  libcurl's parser of dates guesses, and is not used.
 */
#include "retry_after.h"

#include <math.h>
#include <time.h>

#define DIGITS "0123456789"

/* A number above the first is a Unix time, and above the second it is one in milliseconds. */
#define TIME_IN_S  1e9
#define TIME_IN_MS 1e12

typedef struct DateFormat
{
	const char *pattern; /* for strptime(); the program keeps the locale C */
	bool has_zone;       /* which follows the pattern */
} DateFormat;

static const DateFormat date_formats[] = {
    {"%a, %d %b %Y %T", true}, /* HTTP, and mail */
    {"%a, %d-%b-%y %T", true}, /* HTTP's first obsolete form */
    {"%a %b %d %T %Y", false}, /* its second, which is in GMT */
    {"%a, %d-%b-%Y %T", true}, /* cookies */
    {"%d %b %Y %T", true},     /* mail, without the day's name */
    {"%a %b %d %Y %T", true},  /* JavaScript's Date */
    {"%Y-%m-%dT%T", true},     /* ISO 8601 */
    {"%Y-%m-%d %T", true},     /* Python, Ruby, Go and PostgreSQL */
};

/* Move past these characters if they come next. */
static bool
skip(const char **text, const char *expected)
{
	if (pg_strncasecmp(*text, expected, strlen(expected)) != 0)
		return false;
	*text += strlen(expected);
	return true;
}

static bool
read_two_digits(const char **text, int max, int *number)
{
	if (strspn(*text, DIGITS) < 2)
		return false;
	*number = 10 * ((*text)[0] - '0') + ((*text)[1] - '0');
	*text += 2;
	return *number <= max;
}

/* As in +09, +0900 or -03:30.  The zone's name may follow after a blank, and adds nothing. */
static bool
read_offset(const char *text, int *offset_s)
{
	bool is_west = skip(&text, "-");
	int hours;
	int minutes = 0;

	if ((!is_west && !skip(&text, "+")) || !read_two_digits(&text, 23, &hours))
		return false;
	if ((skip(&text, ":") || strspn(text, DIGITS) > 0) && !read_two_digits(&text, 59, &minutes))
		return false;
	*offset_s = (is_west ? -60 : 60) * (60 * hours + minutes);
	return text[0] == '\0' || text[0] == ' ';
}

/* Any other name is refused, because one like CST or IST stands for several zones. */
static bool
read_zone(const char *text, int *offset_s)
{
	bool is_utc;

	text += strspn(text, " ");
	is_utc = skip(&text, "GMT") || skip(&text, "UTC") || skip(&text, "Z");
	text += strspn(text, " ");
	*offset_s = 0;
	return (is_utc && text[0] == '\0') || read_offset(text, offset_s);
}

static bool
read_date(const char *text, const DateFormat *format, double *time_s)
{
	struct tm fields = {0};
	const char *rest = strptime(text, format->pattern, &fields);
	int day = fields.tm_mday;
	int offset_s = 0;
	bool has_fraction;

	if (rest == NULL)
		return false;
	has_fraction = skip(&rest, ".");
	if (has_fraction)
		rest += strspn(rest, DIGITS);
	if (format->has_zone ? !read_zone(rest, &offset_s) : rest[0] != '\0')
		return false;
	*time_s = (double) (timegm(&fields) - offset_s + has_fraction);

	/* timegm() has made a day of March from the 30th of February. */
	return fields.tm_mday == day;
}

/* Java writes a large double with an exponent.  strtod() alone would also take "inf" and hexadecimal numbers. */
static bool
read_number(const char *text, double *number)
{
	char *end;

	*number = strtod(text, &end);
	return text[strspn(text, DIGITS ".+-eE")] == '\0' && end[0] == '\0';
}

/* Zero if the value cannot be read. */
static double
delay_s(const char *value, double now_s)
{
	double number;

	if (read_number(value, &number))
	{
		if (number > TIME_IN_MS)
			return number / 1000 - now_s;
		return number > TIME_IN_S ? number - now_s : number;
	}
	for (int i = 0; i < lengthof(date_formats); i++)
		if (read_date(value, &date_formats[i], &number))
			return number - now_s;
	return 0;
}

int64
retry_after_ms(const char *value, int64 now_s)
{
	double delay_ms = round(1000 * delay_s(value, (double) now_s));

	return (int64) fmin(fmax(delay_ms, (double) RETRY_AFTER_MIN_MS), (double) RETRY_AFTER_MAX_MS);
}
