/*
 * endpoint_http.c
 *		POST requests to the application, signed as the specification Standard Webhooks says.
 *
 * Only the environment says where a request goes.  The database supplies the consumer's
 * name, which is one word.  No redirect is followed, and no proxy is used.
 */
#include "endpoint_http.h"

#include <curl/curl.h>
#include <time.h>
#include <unistd.h>

#include "common/base64.h"
#include "common/hmac.h"
#include "common/sha2.h"
#include "lib/stringinfo.h"

#include "base/text.h"
#include "retry_after.h"

#define PLACEHOLDER "{consumer}"
#define NAME_CHARS  "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-"
#define BLANKS      " \t\r\n"

#define SECRET_PREFIX    "whsec_"
#define MIN_SECRET_BYTES 24
#define MAX_SECRETS      2
#define MAKE_SECRET      "\"openssl rand -base64 32\""
#define SECRETS_HINT     "one secret, or two with a comma between them"

/* The rest of a longer answer is not read. */
#define MAX_HEADER_BYTES (100 * 1024)
#define MAX_BODY_BYTES   (100 * 1024)

/* How many idle connections are kept. */
#define MAX_CONNECTIONS 256L

/*
 * For so many seconds libcurl keeps a name's address, a connection to that address, and the authorities that it has
 * read.  Its defaults are a minute, for ever, and a day.
 */
#define ADDRESS_S     5L
#define CONNECTION_S  60L
#define AUTHORITIES_S 10L

struct HttpClient
{
	CURL *curl;
	struct curl_slist *headers;
	bool is_running;
	Size header_bytes;
	Size body_bytes;
	char body[ANSWER_BYTES];
	char error[CURL_ERROR_SIZE];
	Answer answer;
};

static struct
{
	CURLM *multi; /* NULL: this process serves no endpoints */
	int running;
	bool has_unsent; /* libcurl has not begun with a request */
	const char *url;
	const char *ca_file; /* NULL: libcurl's defaults */
	WireBytes secrets[MAX_SECRETS];
	int secret_count;
} http;

/* ---- settings ---- */

/* A file or a Kubernetes secret often adds a line break. */
static char *
trimmed(const char *text)
{
	char *copy = pstrdup(text + strspn(text, BLANKS));

	for (Size end = strlen(copy); end > 0 && strchr(BLANKS, copy[end - 1]) != NULL; end--)
		copy[end - 1] = '\0';
	return copy;
}

/* The owner of the tables could store any name, so only its first word is used. */
static char *
url_of(const char *consumer)
{
	StringInfo url = makeStringInfo();
	const char *rest = http.url;
	const char *found;

	while ((found = strstr(rest, PLACEHOLDER)) != NULL)
	{
		appendBinaryStringInfo(url, rest, (int) (found - rest));
		appendBinaryStringInfo(url, consumer, (int) strspn(consumer, NAME_CHARS));
		rest = found + strlen(PLACEHOLDER);
	}
	appendStringInfoString(url, rest);
	return url->data;
}

static const char *
take_url(const char *url)
{
	const char *host;
	CURLU *parsed;
	bool is_valid;

	http.url = url;
	if (pg_strncasecmp(url, "http://", strlen("http://")) != 0 &&
	    pg_strncasecmp(url, "https://", strlen("https://")) != 0)
		return "ACEMQ_ENDPOINT_URL must begin with http:// or https://";
	host = strstr(url, "://") + strlen("://");
	if (host[0] == '/' || strcspn(host, "{") < strcspn(host, "/?"))
		return "ACEMQ_ENDPOINT_URL must have a host, and may have " PLACEHOLDER " only after that";
	if (strpbrk(url_of("name"), "{}") != NULL)
		return "ACEMQ_ENDPOINT_URL may have no other placeholder than " PLACEHOLDER;
	parsed = curl_url();
	is_valid = curl_url_set(parsed, CURLUPART_URL, url_of("name"), 0) == CURLUE_OK;
	curl_url_cleanup(parsed);
	return is_valid ? NULL : "ACEMQ_ENDPOINT_URL is not a valid URL";
}

static const char *
take_secret(const char *secret)
{
	char *decoded;
	int len;

	if (http.secret_count == MAX_SECRETS)
		return "ACEMQ_ENDPOINT_SECRET may have " SECRETS_HINT;
	if (strncmp(secret, SECRET_PREFIX, strlen(SECRET_PREFIX)) == 0)
		secret += strlen(SECRET_PREFIX);
	len = (int) strlen(secret);
	decoded = palloc(len + 1);
	len = pg_b64_decode(secret, len, (void *) decoded, len);
	if (len < MIN_SECRET_BYTES)
		return psprintf("%sACEMQ_ENDPOINT_SECRET must be at least 24 bytes in base64, as from " MAKE_SECRET
		                ".  The variable may have " SECRETS_HINT,
		                http.secret_count > 0 ? "the second secret in " : "");
	http.secrets[http.secret_count++] = (WireBytes){decoded, len};
	return NULL;
}

/* An entry may be empty, as in "$NEW,$OLD" when there is no old secret any more. */
static const char *
take_secrets(char *list)
{
	while (list != NULL)
	{
		const char *secret = trimmed(strsep(&list, ","));
		const char *problem = secret[0] != '\0' ? take_secret(secret) : NULL;

		if (problem != NULL)
			return problem;
	}
	return http.secret_count > 0 ? NULL : "ACEMQ_ENDPOINT_URL needs ACEMQ_ENDPOINT_SECRET; make one with " MAKE_SECRET;
}

/* The file with the system's authorities.  NULL if libcurl knows only a directory of them, or is too old to tell. */
static const char *
system_ca_file(void)
{
	char *path = NULL;
#if LIBCURL_VERSION_NUM >= 0x075700
	CURL *curl = curl_easy_init();

	curl_easy_getinfo(curl, CURLINFO_CAINFO, &path); /* a constant of the library */
	curl_easy_cleanup(curl);
#endif
	return path;
}

/* libcurl itself ignores OpenSSL's variable. */
static const char *
take_ca_file(const char *path)
{
	const char *general = getenv("SSL_CERT_FILE");

	if (path[0] == '\0')
	{
		http.ca_file = general != NULL && general[0] != '\0' ? general : system_ca_file();
		return NULL;
	}
	http.ca_file = path;
	return access(path, R_OK) == 0 ? NULL : psprintf("could not read ACEMQ_ENDPOINT_CA_FILE \"%s\": %m", path);
}

const char *
http_init(const HttpSettings *settings)
{
	const char *problem;

	if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK || (http.multi = curl_multi_init()) == NULL)
		elog(FATAL, "could not initialize libcurl");
	curl_multi_setopt(http.multi, CURLMOPT_MAXCONNECTS, MAX_CONNECTIONS);
	problem = take_url(trimmed(settings->url));
	if (problem == NULL)
		problem = take_secrets(pstrdup(settings->secret));
	return problem != NULL ? problem : take_ca_file(settings->ca_file);
}

bool
http_is_configured(void)
{
	return http.multi != NULL;
}

/* A route that was written for one endpoint would accept the messages of another.  A fragment is not sent. */
const char *
http_sharing_problem(void)
{
	if (strcspn(http.url, "{") < strcspn(http.url, "#"))
		return NULL;
	return "one route would get the messages of several endpoints: add " PLACEHOLDER " to ACEMQ_ENDPOINT_URL, "
	       "as in /acemq/" PLACEHOLDER ", or ?consumer=" PLACEHOLDER " if that route serves them all";
}

/* ---- answers ---- */

/* A callback that returns less than `length` ends the transfer. */
static size_t
take_header(char *line, size_t one, size_t length, void *argument)
{
	static const char name[] = "Retry-After:";
	HttpClient *client = argument;

	if (length > strlen(name) && pg_strncasecmp(line, name, strlen(name)) == 0)
	{
		const char *value = trimmed(pnstrdup(line + strlen(name), length - strlen(name)));

		client->answer.retry_after_ms = retry_after_ms(value, time(NULL));
	}
	client->header_bytes += length;
	return client->header_bytes <= MAX_HEADER_BYTES ? length : 0;
}

static size_t
take_body(char *data, size_t one, size_t length, void *argument)
{
	HttpClient *client = argument;

	if (client->body_bytes < sizeof(client->body))
		memcpy(client->body + client->body_bytes, data, Min(length, sizeof(client->body) - client->body_bytes));
	client->body_bytes += length;
	return client->body_bytes <= MAX_BODY_BYTES ? length : 0;
}

/* The details of the first two have a duration, which would make each of them a new problem to log. */
static const char *
why_unanswered(const HttpClient *client, CURLcode code)
{
	if (code == CURLE_COULDNT_CONNECT)
		return "could not connect";
	if (code == CURLE_OPERATION_TIMEDOUT)
		return "the timeout has passed";
	if (client->header_bytes > MAX_HEADER_BYTES)
		return "its headers are too long";
	return client->error[0] != '\0' ? client->error : curl_easy_strerror(code);
}

static void
end_request(HttpClient *client, CURLcode code)
{
	Answer *answer = &client->answer;
	long status = 0;

	if (code == CURLE_OK || client->body_bytes > MAX_BODY_BYTES)
	{
		curl_easy_getinfo(client->curl, CURLINFO_RESPONSE_CODE, &status);
		text_clean(answer->text, sizeof(answer->text), client->body, Min(client->body_bytes, sizeof(client->body)));
		strlcpy(answer->text, trimmed(answer->text), sizeof(answer->text));
		answer->is_page = answer->text[0] == '<';
	}
	else
	{
		const char *reason = why_unanswered(client, code);

		text_reason(answer->text, sizeof(answer->text), reason, strlen(reason));
		answer->retry_after_ms = 0;
	}
	answer->status = (int) status;
	curl_multi_remove_handle(http.multi, client->curl);
	curl_slist_free_all(client->headers);
	client->headers = NULL;
	client->is_running = false;
	http.running--;
}

const Answer *
http_answer(const HttpClient *client)
{
	return client->is_running ? NULL : &client->answer;
}

/* An error page begins with nothing of use.  A page with a 2xx status may be the text of PHP's fatal error. */
const char *
http_describe(const Answer *answer)
{
	if (answer->status == 0)
		return psprintf("the endpoint gave no answer: %s", answer->text);
	if (answer->text[0] == '\0' || (answer->is_page && answer->status / 100 != 2))
		return psprintf("the endpoint answered %d", answer->status);
	return psprintf("the endpoint answered %d: %s", answer->status, answer->text);
}

/* ---- requests ---- */

/*
 * If the server has closed a kept connection, libcurl repeats the request, up to five times.  Older versions count
 * those over all requests of a handle, until that is reset.  A reset keeps the connections.
 */
static void
reset(HttpClient *client)
{
	CURL *curl = client->curl;

	curl_easy_reset(curl);
	curl_easy_setopt(curl, CURLOPT_PRIVATE, client);
	curl_easy_setopt(curl, CURLOPT_PROXY, "");
	curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(curl, CURLOPT_TCP_KEEPALIVE, 1L);
	curl_easy_setopt(curl, CURLOPT_USERAGENT, PROGRAM_NAME "/" ACEMQ_VERSION);
	curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, client->error);
	curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, take_header);
	curl_easy_setopt(curl, CURLOPT_HEADERDATA, client);
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, take_body);
	curl_easy_setopt(curl, CURLOPT_WRITEDATA, client);
	curl_easy_setopt(curl, CURLOPT_DNS_CACHE_TIMEOUT, ADDRESS_S);

	/* With HTTP/2, a connection that the network has forgotten outlives the timeouts of its requests. */
	curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long) CURL_HTTP_VERSION_1_1);
#if LIBCURL_VERSION_NUM >= 0x075700
	curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L); /* after a timeout, do not wait for the name's lookup to end */
	curl_easy_setopt(curl, CURLOPT_MAXLIFETIME_CONN, CONNECTION_S);
	curl_easy_setopt(curl, CURLOPT_CA_CACHE_TIMEOUT, AUTHORITIES_S);
#endif

	/* With a directory beside the file, libcurl would parse that for each connection, which can take 250 ms. */
	if (http.ca_file != NULL)
	{
		curl_easy_setopt(curl, CURLOPT_CAINFO, http.ca_file);
		curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
	}
}

HttpClient *
http_client_create(void)
{
	HttpClient *client = MemoryContextAllocZero(TopMemoryContext, sizeof(HttpClient));

	client->curl = curl_easy_init();
	if (client->curl == NULL)
		elog(FATAL, "out of memory in libcurl");
	return client;
}

void
http_client_free(HttpClient *client)
{
	Assert(!client->is_running);
	curl_easy_cleanup(client->curl);
	pfree(client);
}

static void
sign(const Request *request, WireBytes secret, long timestamp, uint8 digest[PG_SHA256_DIGEST_LENGTH])
{
	const char *head = psprintf("%s.%ld.", request->id, timestamp);
	pg_hmac_ctx *hmac = pg_hmac_create(PG_SHA256);

	if (hmac == NULL || pg_hmac_init(hmac, (const uint8 *) secret.data, secret.len) < 0 ||
	    pg_hmac_update(hmac, (const uint8 *) head, strlen(head)) < 0 ||
	    pg_hmac_update(hmac, (const uint8 *) request->body.data, request->body.len) < 0 ||
	    pg_hmac_final(hmac, digest, PG_SHA256_DIGEST_LENGTH) < 0)
		elog(FATAL, "could not sign a request: %s", pg_hmac_error(hmac));
	pg_hmac_free(hmac);
}

/* That of a check is all zeros. */
static char *
signature_of(const Request *request, WireBytes secret, long timestamp)
{
	uint8 digest[PG_SHA256_DIGEST_LENGTH] = {0};
	int length = pg_b64_enc_len(sizeof(digest));
	char *text = palloc0(length + 1);

	if (request->id != NULL)
		sign(request, secret, timestamp, digest);
	if (pg_b64_encode((void *) digest, sizeof(digest), text, length) < 0)
		elog(ERROR, "could not encode the signature of a request");
	return text;
}

static void
add_header(HttpClient *client, const char *header)
{
	client->headers = curl_slist_append(client->headers, header);
	if (client->headers == NULL)
		elog(FATAL, "out of memory in libcurl");
}

static void
add_headers(HttpClient *client, const Request *request)
{
	const TraceContext *trace = request->trace;
	long now = (long) time(NULL);
	const char *signatures = "webhook-signature:";

	for (int i = 0; i < http.secret_count; i++)
		signatures = psprintf("%s v1,%s", signatures, signature_of(request, http.secrets[i], now));
	add_header(client, "Content-Type: application/json");
	add_header(client, "Accept: application/json"); /* or Laravel answers a failed validation with a redirect */
	add_header(client, "Expect:");                  /* or libcurl waits before it sends a large body */
	add_header(client, psprintf("webhook-id: %s", request->id != NULL ? request->id : "check"));
	add_header(client, psprintf("webhook-timestamp: %ld", now));
	add_header(client, signatures);
	if (trace != NULL)
		add_header(client, psprintf(HEADER_TRACEPARENT ": %s", trace->traceparent));
	if (trace != NULL && trace->tracestate.len > 0)
		add_header(client, psprintf(HEADER_TRACESTATE ": %.*s", trace->tracestate.len, trace->tracestate.data));
}

void
http_post(HttpClient *client, const Request *request)
{
	CURL *curl = client->curl;

	reset(client);
	client->answer = (Answer){0};
	client->header_bytes = client->body_bytes = 0;
	client->error[0] = '\0';
	add_headers(client, request);
	curl_easy_setopt(curl, CURLOPT_HTTPHEADER, client->headers);
	curl_easy_setopt(curl, CURLOPT_POSTFIELDS, request->body.data);
	curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE, (long) request->body.len);
	curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long) Max(request->timeout_ms, 1));

	/* Some balancers choose an instance for each connection, and checks should reach several. */
	curl_easy_setopt(curl, CURLOPT_FORBID_REUSE, request->id == NULL ? 1L : 0L);
	if (curl_easy_setopt(curl, CURLOPT_URL, url_of(request->consumer)) != CURLE_OK ||
	    curl_multi_add_handle(http.multi, curl) != CURLM_OK)
		elog(FATAL, "out of memory in libcurl");
	client->is_running = true;
	http.running++;
	http.has_unsent = true;
}

void
http_pump(void)
{
	CURLMsg *event;
	int count;

	if (http.running == 0)
		return;
	http.has_unsent = false;
	curl_multi_perform(http.multi, &count);
	while ((event = curl_multi_info_read(http.multi, &count)) != NULL)
	{
		void *client;

		curl_easy_getinfo(event->easy_handle, CURLINFO_PRIVATE, &client);
		end_request(client, event->data.result);
	}
}

bool
http_flush(void)
{
	int running = http.running;

	if (http.has_unsent)
		http_pump();
	return http.running < running;
}

void
http_poll(struct pollfd *sockets, int count, int timeout_ms)
{
	struct curl_waitfd *others;

	if (http.running == 0)
	{
		(void) poll(sockets, count, timeout_ms);
		return;
	}
	others = palloc(count * sizeof(struct curl_waitfd));
	for (int i = 0; i < count; i++)
		others[i] = (struct curl_waitfd){sockets[i].fd,
		                                 CURL_WAIT_POLLIN | ((sockets[i].events & POLLOUT) ? CURL_WAIT_POLLOUT : 0)};
	curl_multi_poll(http.multi, others, count, timeout_ms, NULL);
}
