/*
 * broker_url.c
 *		Parser for acemq.url.
 *
 * Strict where leniency would connect to something nobody asked for: no user
 * or no host is refused instead of guessed.  Lenient only with an unescaped
 * "@" in the password, which has one sensible reading (the last one ends it).
 * Runs in check hooks, so it neither raises errors nor leaks on refusal:
 * every allocation may fail quietly and all of them hang off the result.
 *
 * May depend on: acemq.h.
 */
#include "broker_url.h"

#include <ctype.h>
#include <strings.h>

#define AMQP_PORT  5672
#define AMQPS_PORT 5671

/* A piece of the text being parsed. */
typedef struct Span
{
	const char *start;
	const char *end;
} Span;

static const char *const out_of_memory = "out of memory";

static bool
span_is_empty(Span span)
{
	return span.start >= span.end;
}

static const char *
span_find(Span span, char wanted)
{
	return span_is_empty(span) ? NULL : memchr(span.start, wanted, span.end - span.start);
}

static const char *
span_find_last(Span span, char wanted)
{
	return span_is_empty(span) ? NULL : memrchr(span.start, wanted, span.end - span.start);
}

static Span
span_trim(Span span)
{
	while (!span_is_empty(span) && isspace((unsigned char) *span.start))
		span.start++;
	while (!span_is_empty(span) && isspace((unsigned char) span.end[-1]))
		span.end--;
	return span;
}

static bool
span_is(Span span, const char *word)
{
	return (size_t) (span.end - span.start) == strlen(word) && strncasecmp(span.start, word, strlen(word)) == 0;
}

/* Takes what is before the first `delimiter`, or everything, off the front of *rest. */
static Span
span_take(Span *rest, char delimiter)
{
	const char *found = span_find(*rest, delimiter);
	Span taken = {rest->start, found != NULL ? found : rest->end};

	rest->start = found != NULL ? found + 1 : rest->end;
	return taken;
}

/* Percent-decode into fresh memory; NULL with *problem set if that cannot be done. */
static char *
decode(Span span, const char **problem)
{
	char *result = palloc_extended(span.end - span.start + 1, MCXT_ALLOC_NO_OOM);
	char *out = result;

	if (result == NULL)
	{
		*problem = out_of_memory;
		return NULL;
	}
	for (const char *p = span.start; p < span.end; p++)
	{
		bool is_escape;

		if (*p != '%')
		{
			*out++ = *p;
			continue;
		}
		is_escape = span.end - p > 2 && isxdigit((unsigned char) p[1]) && isxdigit((unsigned char) p[2]);
		if (!is_escape || (p[1] == '0' && p[2] == '0'))
		{
			*problem = !is_escape ? "a % is not followed by two hexadecimal digits" : "%00 is not allowed";
			pfree(result);
			return NULL;
		}
		*out++ = (char) strtol((char[]){p[1], p[2], '\0'}, NULL, 16);
		p += 2;
	}
	*out = '\0';
	return result;
}

/* Takes the scheme off the front of *url. */
static bool
take_scheme(Span *url, BrokerEndpoint *endpoint, const char **problem)
{
	static const char plain[] = "amqp://";
	static const char secure[] = "amqps://";
	size_t length = url->end - url->start;
	size_t taken = 0;

	if (length >= sizeof(secure) - 1 && strncasecmp(url->start, secure, sizeof(secure) - 1) == 0)
		taken = sizeof(secure) - 1;
	else if (length >= sizeof(plain) - 1 && strncasecmp(url->start, plain, sizeof(plain) - 1) == 0)
		taken = sizeof(plain) - 1;
	if (taken == 0)
	{
		*problem = "it does not begin with amqp:// or amqps://";
		return false;
	}
	endpoint->tls = (taken == sizeof(secure) - 1);
	url->start += taken;
	return true;
}

/* user[:password] */
static bool
parse_login(Span login, BrokerEndpoint *endpoint, const char **problem)
{
	const char *colon = span_find(login, ':');
	Span user = {login.start, colon != NULL ? colon : login.end};

	if (span_is_empty(user))
	{
		*problem = "it names no user";
		return false;
	}
	endpoint->user = decode(user, problem);
	if (endpoint->user == NULL)
		return false;

	/* "user:" means that the password comes from elsewhere: brokers accept no empty one. */
	if (colon != NULL && colon + 1 < login.end)
	{
		endpoint->password = decode((Span){colon + 1, login.end}, problem);
		return endpoint->password != NULL;
	}
	return true;
}

/* A decimal number from `min` (at least 1) to `max`; 0 if the text is anything else. */
static int
span_number(Span text, int min, int max)
{
	int number = 0;

	for (const char *p = text.start; p < text.end; p++)
	{
		if (*p < '0' || *p > '9' || number > max)
			return 0;
		number = number * 10 + (*p - '0');
	}
	return number >= min && number <= max ? number : 0;
}

static bool
parse_port(Span text, BrokerEndpoint *endpoint, const char **problem)
{
	endpoint->port = span_number(text, 1, 65535);
	if (endpoint->port == 0)
		*problem = "its port is not a number from 1 to 65535";
	return endpoint->port != 0;
}

/* host[:port] or [address][:port] */
static bool
parse_address(Span address, BrokerEndpoint *endpoint, const char **problem)
{
	Span host = address;
	const char *after;

	if (!span_is_empty(address) && *address.start == '[')
	{
		const char *bracket = span_find(address, ']');

		if (bracket == NULL || (bracket + 1 < address.end && bracket[1] != ':'))
		{
			*problem = "its IPv6 address is not closed by a bracket";
			return false;
		}
		host = (Span){address.start + 1, bracket};
		after = bracket + 1;
	}
	else
	{
		const char *colon = span_find(address, ':');

		after = colon != NULL ? colon : address.end;
		host.end = after;
	}

	if (span_is_empty(host))
	{
		*problem = "it names no host";
		return false;
	}
	endpoint->host = decode(host, problem);
	if (endpoint->host == NULL)
		return false;

	endpoint->port = endpoint->tls ? AMQPS_PORT : AMQP_PORT;
	return after == address.end || parse_port((Span){after + 1, address.end}, endpoint, problem);
}

/* What follows the slash; nothing, or a slash by itself, means the virtual host "/". */
static bool
parse_vhost(Span path, BrokerEndpoint *endpoint, const char **problem)
{
	static const char root[] = "/";

	if (span_find(path, '/') != NULL && !span_is(path, root))
	{
		*problem = "its path has more than one part (write a slash in a virtual host as %2F)";
		return false;
	}
	endpoint->vhost = decode(span_is_empty(path) ? (Span){root, &root[1]} : path, problem);
	if (endpoint->vhost == NULL)
		return false;
	if (strlen(endpoint->vhost) > ACEMQ_MAX_SHORTSTR)
	{
		*problem = "its virtual host is longer than 255 bytes";
		return false;
	}
	return true;
}

/* A problem that names a parameter. */
static const char *
parameter_problem(Span name, const char *what)
{
	static char text[192];
	size_t len = strspn(name.start, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.");

	if (len == 0 || len > 40 || name.start[len] != '=')
		return "its query is not of the form name=value (write a ? as %3F)";
	snprintf(text, sizeof(text), "its parameter \"%.*s\" %s", (int) len, name.start, what);
	return text;
}

/* Where the value of a parameter that names a TLS file goes; NULL for any other. */
static char **
tls_file_of(Span name, BrokerEndpoint *endpoint)
{
	if (span_is(name, "cacertfile"))
		return &endpoint->tls_ca_file;
	if (span_is(name, "certfile"))
		return &endpoint->tls_cert_file;
	return span_is(name, "keyfile") ? &endpoint->tls_key_file : NULL;
}

/* One parameter of RabbitMQ's URI specification; returns the problem, or NULL. */
static const char *
parse_parameter(Span name, Span value, BrokerEndpoint *endpoint)
{
	char **file = tls_file_of(name, endpoint);
	const char *problem = NULL;

	if (span_is(name, "heartbeat"))
	{
		endpoint->heartbeat_s = span_number(value, 1, MAX_HEARTBEAT_S);
		return endpoint->heartbeat_s ? NULL : parameter_problem(name, "is not a number of seconds from 1 to 600");
	}
	if (span_is(name, "connection_timeout"))
	{
		endpoint->connect_timeout_ms = span_number(value, MIN_CONNECT_TIMEOUT_MS, MAX_CONNECT_TIMEOUT_MS);
		return endpoint->connect_timeout_ms
		           ? NULL
		           : parameter_problem(name, "is not a number of milliseconds from 1000 to 60000");
	}
	if (file == NULL && !span_is(name, "verify"))
		return parameter_problem(
		    name,
		    "is not supported (only heartbeat, connection_timeout, cacertfile, certfile, keyfile and verify are)");
	if (!endpoint->tls)
		return parameter_problem(name, "needs amqps://");
	if (file == NULL)
	{
		/* A pasted URL must not turn verification off. */
		endpoint->tls_verify = span_is(value, "verify_peer");
		return endpoint->tls_verify
		           ? NULL
		           : parameter_problem(name, "can only be verify_peer (to verify less, set acemq.tls_verify)");
	}
	if (*file != NULL || span_is_empty(value))
		return parameter_problem(name, "must name one file");
	*file = decode(value, &problem);
	return problem;
}

/* name=value&... */
static bool
parse_query(Span query, BrokerEndpoint *endpoint, const char **problem)
{
	while (!span_is_empty(query) && *problem == NULL)
	{
		Span value = span_take(&query, '&');
		Span name = span_take(&value, '=');

		*problem = parse_parameter(name, value, endpoint);
	}
	return *problem == NULL;
}

/* An unescaped delimiter in a password would have the rest of it shown as a virtual host or a parameter. */
static const char *
misplaced_delimiter(Span url)
{
	const char *at = span_find_last(url, '@');
	Span login = {url.start, at != NULL ? at : url.start};

	if (span_find(login, '/') != NULL)
		return "it has a slash before an @ (write a slash in a password as %2F, and an @ after the host as %40)";
	if (span_find(login, '?') != NULL)
		return "it has a ? before an @ (write a ? in a password as %3F, and an @ after the host as %40)";
	return span_find(url, '#') != NULL ? "it has a fragment (write a # as %23)" : NULL;
}

/* The same for a comma: an entry after the first has an @ but no scheme. */
static bool
has_comma_in_password(Span list)
{
	(void) span_take(&list, ',');
	while (!span_is_empty(list))
	{
		Span entry = span_take(&list, ',');
		const char *at = span_find(entry, '@');
		const char *scheme_end = strstr(entry.start, "://");

		if (at != NULL && (scheme_end == NULL || scheme_end > at))
			return true;
	}
	return false;
}

/* Blanks would be cut or kept by accident, control characters have no business in a log line. */
static bool
has_blank_or_control(Span url)
{
	for (const char *p = url.start; p < url.end; p++)
	{
		if ((unsigned char) *p <= ' ' || *p == 0x7f)
			return true;
	}
	return false;
}

static bool
parse_one(Span url, BrokerEndpoint *endpoint, const char **problem)
{
	Span authority;
	Span path;
	Span query;
	const char *at;

	if (span_is_empty(url))
	{
		*problem = "the list has an empty entry";
		return false;
	}
	if (has_blank_or_control(url))
	{
		*problem = "it contains a blank or a control character";
		return false;
	}
	if (!take_scheme(&url, endpoint, problem))
		return false;
	*problem = misplaced_delimiter(url);
	if (*problem != NULL)
		return false;
	query = url;
	path = span_take(&query, '?');
	authority = span_take(&path, '/');

	at = span_find_last(authority, '@');
	if (at == NULL)
	{
		*problem = "it names no user";
		return false;
	}
	return parse_login((Span){authority.start, at}, endpoint, problem) &&
	       parse_address((Span){at + 1, authority.end}, endpoint, problem) && parse_vhost(path, endpoint, problem) &&
	       parse_query(query, endpoint, problem);
}

static void
free_endpoints(BrokerEndpoint *endpoints, int count)
{
	for (int i = 0; i < count; i++)
	{
		char *parts[] = {endpoints[i].host,        endpoints[i].user,        endpoints[i].password,
		                 endpoints[i].vhost,       endpoints[i].tls_ca_file, endpoints[i].tls_cert_file,
		                 endpoints[i].tls_key_file};

		for (int j = 0; j < (int) lengthof(parts); j++)
		{
			if (parts[j] != NULL)
				pfree(parts[j]);
		}
	}
	pfree(endpoints);
}

static int
count_entries(const char *list)
{
	int count = 1;

	for (const char *p = list; *p != '\0'; p++)
		count += (*p == ',');
	return count;
}

int
broker_url_parse(const char *list, BrokerEndpoint **endpoints, const char **problem)
{
	Span rest = {list, list + strlen(list)};
	int count = count_entries(list);

	*endpoints = NULL;
	*problem = NULL;
	if (strncmp(list, UTF8_BOM, UTF8_BOM_LEN) == 0)
		rest.start += UTF8_BOM_LEN;
	if (span_is_empty(span_trim(rest)))
		return 0;
	if (has_comma_in_password(rest))
	{
		*problem = "a comma is not followed by amqp:// or amqps:// (write a comma in a password as %2C)";
		return -1;
	}

	*endpoints = palloc_extended(count * sizeof(BrokerEndpoint), MCXT_ALLOC_NO_OOM | MCXT_ALLOC_ZERO);
	if (*endpoints == NULL)
	{
		*problem = out_of_memory;
		return -1;
	}
	for (int i = 0; i < count; i++)
	{
		if (!parse_one(span_trim(span_take(&rest, ',')), &(*endpoints)[i], problem))
		{
			free_endpoints(*endpoints, count);
			*endpoints = NULL;
			return -1;
		}
	}
	return count;
}

/*
 * For a list that cannot be parsed: is there anything of the form x:y@ in it?
 * Splitting it at commas or slashes would miss a password that contains one,
 * which may be the very reason why it cannot be parsed.
 */
static bool
looks_like_password(const char *list)
{
	const char *at = strrchr(list, '@');
	const char *p = list;

	while (at != NULL && (p = memchr(p, ':', at - p)) != NULL)
	{
		if (strncmp(p, "://", 3) == 0)
			p += 3;
		else if (++p < at)
			return true;
	}
	return false;
}

bool
broker_url_has_password(const char *list)
{
	BrokerEndpoint *endpoints;
	const char *problem;
	int count = broker_url_parse(list, &endpoints, &problem);
	bool found = false;

	if (count < 0)
		return looks_like_password(list);
	for (int i = 0; i < count; i++)
		found = found || endpoints[i].password != NULL;
	if (endpoints != NULL)
		free_endpoints(endpoints, count);
	return found;
}

int
broker_url_longest_heartbeat_s(const char *list, int default_s)
{
	BrokerEndpoint *endpoints;
	const char *problem;
	int count = broker_url_parse(list, &endpoints, &problem);
	int longest = 0;

	if (count <= 0)
		return default_s;
	for (int i = 0; i < count; i++)
		longest = Max(longest, endpoints[i].heartbeat_s > 0 ? endpoints[i].heartbeat_s : default_s);
	free_endpoints(endpoints, count);
	return longest;
}

/* Appends `text` with everything escaped that is not plain in a URL; returns the new end. */
static char *
append_escaped(char *out, const char *text, const char *also_plain)
{
	static const char digits[] = "0123456789ABCDEF";

	for (; *text != '\0'; text++)
	{
		unsigned char c = (unsigned char) *text;

		if (c < 0x80 && (isalnum(c) || strchr("-._~", c) != NULL || strchr(also_plain, c) != NULL))
			*out++ = (char) c;
		else
		{
			*out++ = '%';
			*out++ = digits[c >> 4];
			*out++ = digits[c & 15];
		}
	}
	*out = '\0';
	return out;
}

char *
broker_endpoint_text(const BrokerEndpoint *endpoint)
{
	bool is_v6 = strchr(endpoint->host, ':') != NULL;
	Size room = 3 * (strlen(endpoint->host) + strlen(endpoint->vhost)) + 32;
	char *text = palloc(room);
	char *out = text;

	out += snprintf(out, room, "%s://%s", endpoint->tls ? "amqps" : "amqp", is_v6 ? "[" : "");
	out = append_escaped(out, endpoint->host, ":");
	out += snprintf(out, room - (out - text), "%s:%d/", is_v6 ? "]" : "", endpoint->port);
	if (strcmp(endpoint->vhost, "/") != 0)
		append_escaped(out, endpoint->vhost, "");
	return text;
}
