/*
 * requests.c
 *		The console's web server: who may ask, and for what.
 *
 *		GET /FILE                    a file of the folder web, which holds no data
 *		POST /setup                  once for each load of the page: the databases and the options
 *		POST /call/NUMBER/STATEMENT  the body has the parameters, each ended by a zero byte
 *
 * A POST needs the token.  That is a header and no cookie, so a browser never adds it
 * to the request of another site.  The server parses neither JSON nor forms.  It runs
 * in libmicrohttpd's threads, and so must not use palloc() or elog().
 */
#include "requests.h"

#include <microhttpd.h>
#include <openssl/crypto.h>

#include "sessions.h"

#define MAX_BODY_BYTES (4 * 1024 * 1024)
#define MAX_PARAMETERS 8
#define MAX_CLIENTS    64
#define IDLE_S         60
#define DIGITS         "0123456789"

/* For the headers.  A browser sends the cookies of every application on 127.0.0.1, and each takes room for its record. */
#define CLIENT_MEMORY ((size_t) 1024 * 1024)

typedef struct RequestBody
{
	size_t announced;
	size_t size;
	char bytes[];
} RequestBody;

static const struct
{
	const char *name;
	const char *value;
} fixed_headers[] = {
    /* With "trusted-types 'none'" the browser refuses innerHTML and its like, whatever a later change of a page does. */
    {"Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
                                "img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
                                "require-trusted-types-for 'script'; trusted-types 'none'"},
    {"Cross-Origin-Opener-Policy", "same-origin"},
    {"Cross-Origin-Resource-Policy", "same-origin"},
    {"X-Content-Type-Options", "nosniff"},
    {"Cache-Control", "no-store"},
    /* A browser repeats a request, even a POST, if a connection that it has used before breaks. */
    {"Connection", "close"}};

static const char *authorization;
static bool refuses_writes;

/* ---- replies ---- */

static enum MHD_Result
reply(struct MHD_Connection *client, unsigned status, const char *media_type, const char *content)
{
	struct MHD_Response *response =
	    MHD_create_response_from_buffer(strlen(content), unconstify(char *, content), MHD_RESPMEM_MUST_COPY);
	enum MHD_Result result;

	if (response == NULL)
		return MHD_NO;
	result = MHD_add_response_header(response, MHD_HTTP_HEADER_CONTENT_TYPE, media_type);
	for (int i = 0; i < lengthof(fixed_headers) && result == MHD_YES; i++)
		result = MHD_add_response_header(response, fixed_headers[i].name, fixed_headers[i].value);
	if (result == MHD_YES)
		result = MHD_queue_response(client, status, response);
	MHD_destroy_response(response);
	return result;
}

static enum MHD_Result
refuse(struct MHD_Connection *client, unsigned status, const char *reason)
{
	return reply(client, status, "text/plain; charset=utf-8", reason);
}

static enum MHD_Result
reply_with_file(struct MHD_Connection *client, const char *path)
{
	const char *name = strcmp(path, "/") == 0 ? "index.html" : path + 1;

	if (path[0] != '/' || file_content(name) == NULL)
		return refuse(client, MHD_HTTP_NOT_FOUND, "There is no such page.");
	return reply(client, MHD_HTTP_OK, file_media_type(name), file_content(name));
}

/* ---- guards ---- */

/* Empty if the request lacks it. */
static const char *
header(struct MHD_Connection *client, const char *name)
{
	const char *value = MHD_lookup_connection_value(client, MHD_HEADER_KIND, name);

	return value != NULL ? value : "";
}

/* What follows the prefix, or NULL if the text does not begin with it. */
static const char *
after(const char *text, const char *prefix)
{
	return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

/* Another name that leads here is DNS rebinding.  Any port will do, because a tunnel can change it. */
static bool
names_loopback(const char *host)
{
	static const char *const names[] = {"127.0.0.1", "localhost", "[::1]"};

	for (int i = 0; i < lengthof(names); i++)
	{
		const char *rest = after(host, names[i]);

		if (rest != NULL && (rest[0] == '\0' || (rest[0] == ':' && rest[1 + strspn(rest + 1, DIGITS)] == '\0')))
			return true;
	}
	return false;
}

/* A browser says where a POST comes from.  Another client, such as curl, does not. */
static bool
is_from_another_site(struct MHD_Connection *client)
{
	const char *site = header(client, "Sec-Fetch-Site");
	const char *origin = header(client, MHD_HTTP_HEADER_ORIGIN);
	const char *origin_host = after(origin, "http://");

	if (site[0] != '\0' && strcmp(site, "same-origin") != 0)
		return true;
	return origin[0] != '\0' && (origin_host == NULL || strcmp(origin_host, header(client, MHD_HTTP_HEADER_HOST)) != 0);
}

static bool
has_token(struct MHD_Connection *client)
{
	const char *given = header(client, MHD_HTTP_HEADER_AUTHORIZATION);

	return strlen(given) == strlen(authorization) && CRYPTO_memcmp(given, authorization, strlen(given)) == 0;
}

/* Only the headers have come.  No byte of a body is kept unless they pass. */
static enum MHD_Result
admit(struct MHD_Connection *client, const char *path, const char *method, void **state)
{
	unsigned long long announced = strtoull(header(client, MHD_HTTP_HEADER_CONTENT_LENGTH), NULL, 10);
	RequestBody *body;

	if (!names_loopback(header(client, MHD_HTTP_HEADER_HOST)))
		return refuse(client, MHD_HTTP_FORBIDDEN, "Open the console as 127.0.0.1 or localhost.");
	if (strcmp(method, MHD_HTTP_METHOD_GET) == 0)
		return reply_with_file(client, path);
	if (strcmp(method, MHD_HTTP_METHOD_POST) != 0)
		return refuse(client, MHD_HTTP_NOT_IMPLEMENTED, "The console takes only GET and POST.");
	if (is_from_another_site(client))
		return refuse(client, MHD_HTTP_FORBIDDEN, "Only the console's own pages may call it.");
	if (!has_token(client))
		return refuse(client, MHD_HTTP_UNAUTHORIZED, "Open the link that acemq-relay console has printed.");
	if (header(client, MHD_HTTP_HEADER_TRANSFER_ENCODING)[0] != '\0')
		return refuse(client, MHD_HTTP_LENGTH_REQUIRED, "A request must state its length.");
	if (announced > MAX_BODY_BYTES)
		return refuse(client, MHD_HTTP_CONTENT_TOO_LARGE, "A request may have at most 4 MB.");

	body = malloc(sizeof(RequestBody) + announced);
	if (body == NULL)
		return MHD_NO;
	*body = (RequestBody){.announced = announced};
	*state = body;
	return MHD_YES;
}

/* ---- calls ---- */

typedef struct Call
{
	int database;
	const NamedStatement *statement;
	int count;
	const char *values[MAX_PARAMETERS];
} Call;

[[nodiscard]] static bool
read_path(const char *path, Call *call)
{
	const char *number = after(path, "/call/");
	size_t digits = number != NULL ? strspn(number, DIGITS) : 0;

	if (digits == 0 || digits > 6 || number[digits] != '/')
		return false;
	call->database = (int) strtol(number, NULL, 10);
	call->statement = statement_named(number + digits + 1);
	return call->database < sessions_count() && call->statement != NULL;
}

[[nodiscard]] static bool
read_parameters(const RequestBody *body, Call *call)
{
	if (body->size > 0 && body->bytes[body->size - 1] != '\0')
		return false;
	for (const char *value = body->bytes; value < body->bytes + body->size; value += strlen(value) + 1)
	{
		if (call->count == MAX_PARAMETERS)
			return false;
		call->values[call->count++] = value;
	}
	return true;
}

static void
write_setup(FILE *out)
{
	fprintf(out, "{\"isReadOnly\":%s,\"maxRequestBytes\":%d,\"databases\":", refuses_writes ? "true" : "false",
	        MAX_BODY_BYTES);
	sessions_describe(out);
	fputc('}', out);
}

/* Reply with the result of a call, or with the setup if there is none. */
static enum MHD_Result
reply_with_json(struct MHD_Connection *client, const Call *call)
{
	char *json = NULL;
	size_t size;
	FILE *out = open_memstream(&json, &size);
	enum MHD_Result result;

	if (out == NULL)
		return MHD_NO;
	if (call != NULL)
		session_call(out, call->database, call->statement, call->count, call->values);
	else
		write_setup(out);
	result = fclose(out) == 0 ? reply(client, MHD_HTTP_OK, "application/json", json) : MHD_NO;
	free(json);
	return result;
}

static enum MHD_Result
answer(struct MHD_Connection *client, const char *path, const RequestBody *body)
{
	Call call = {0};

	if (strcmp(path, "/setup") == 0)
	{
		sessions_renew();
		return reply_with_json(client, NULL);
	}
	if (!read_path(path, &call))
		return refuse(client, MHD_HTTP_NOT_FOUND, "There is no such call.");
	if (!read_parameters(body, &call))
		return refuse(client, MHD_HTTP_BAD_REQUEST, "A call has up to eight parameters, each ended by a zero byte.");
	if (call.statement->writes && refuses_writes)
		return refuse(client, MHD_HTTP_FORBIDDEN, "This console was started with --read-only.");
	return reply_with_json(client, &call);
}

/* libmicrohttpd calls this for the headers, for each part of the body, and once more at its end. */
static enum MHD_Result
on_request(void *unused, struct MHD_Connection *client, const char *path, const char *method, const char *version,
           const char *part, size_t *part_size, void **state)
{
	RequestBody *body = *state;

	if (body == NULL)
		return admit(client, path, method, state);
	if (*part_size == 0)
		return answer(client, path, body);
	if (*part_size > body->announced - body->size)
		return MHD_NO;
	memcpy(body->bytes + body->size, part, *part_size);
	body->size += *part_size;
	*part_size = 0;
	return MHD_YES;
}

static void
on_completed(void *unused, struct MHD_Connection *client, void **state, enum MHD_RequestTerminationCode why)
{
	free(*state);
	*state = NULL;
}

bool
requests_serve(int listener, const char *token, bool is_read_only)
{
	authorization = psprintf("Bearer %s", token);
	refuses_writes = is_read_only;
	return MHD_start_daemon(MHD_USE_AUTO_INTERNAL_THREAD | MHD_USE_THREAD_PER_CONNECTION, 0, NULL, NULL, on_request,
	                        NULL, MHD_OPTION_LISTEN_SOCKET, listener, MHD_OPTION_CONNECTION_LIMIT, MAX_CLIENTS,
	                        MHD_OPTION_CONNECTION_TIMEOUT, IDLE_S, MHD_OPTION_NOTIFY_COMPLETED, on_completed, NULL,
	                        MHD_OPTION_CONNECTION_MEMORY_LIMIT, CLIENT_MEMORY, MHD_OPTION_END) != NULL;
}
