/*
 * otlp_http.c
 *		One OTLP/HTTP export request.
 *
 * It uses libcurl's multi interface, so that a collector which does not answer
 * delays neither a shutdown nor a DROP DATABASE, which waits for every process.
 */
#include "otlp_http.h"

#include "config/guc.h"
#include "config/link_options.h"

#include <curl/curl.h>
#include <sys/stat.h>

#include "common/string.h"
#include "libpq/pqsignal.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/pmsignal.h"

#define TRACES_PATH "/v1/traces"

#define TIMEOUT_MS 10000L /* OpenTelemetry's default */
#define POLL_MS    100

#define MAX_RESPONSE 4096 /* bytes that are kept */

#define HEADER_NAME_CHARS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789!#$%&'*+-.^_`|~"

/* It keeps the connection open between requests. */
static CURLM *multi;

static void
check_allocated(const void *object)
{
	if (object == NULL)
		ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg_internal("out of memory in libcurl")));
}

void
otlp_init(void)
{
	if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
		elog(ERROR, "could not initialize libcurl");
	multi = curl_multi_init();
	check_allocated(multi);
}

/* The setting may be the collector's base URL or the whole URL for traces. */
static char *
traces_url(void)
{
	char *url = pstrdup(acemq_otlp_endpoint);

	for (Size len = strlen(url); len > 0 && url[len - 1] == '/'; len--)
		url[len - 1] = '\0';
	return pg_str_endswith(url, TRACES_PATH) ? url : psprintf("%s" TRACES_PATH, url);
}

static void
add_header(struct curl_slist **headers, const char *line)
{
	*headers = curl_slist_append(*headers, line);
	check_allocated(*headers);
}

/* Add a line of the headers file, unless it is empty or a comment.  False if it is no header. */
static bool
add_header_line(struct curl_slist **headers, char *line)
{
	Size name_len;

	if (strncmp(line, UTF8_BOM, UTF8_BOM_LEN) == 0)
		line += UTF8_BOM_LEN;
	line += strspn(line, " \t");
	(void) pg_strip_crlf(line);
	if (line[0] == '\0' || line[0] == '#')
		return true;
	name_len = strspn(line, HEADER_NAME_CHARS);
	if (name_len == 0 || line[name_len] != ':' || strchr(line, '\r') != NULL)
		return false;
	add_header(headers, line);
	return true;
}

/* Returns a problem, which quotes nothing of the file, or NULL.  It is read each time, so that a token can change. */
static const char *
read_headers_file(struct curl_slist **headers)
{
	const char *path = acemq_otlp_headers_file;
	const char *problem = NULL;
	struct stat st;
	FILE *file;
	char *line;

	if (path[0] == '\0')
		return NULL;
	if (stat(path, &st) == 0 && !is_private_file(&st))
		return "acemq.otlp_headers_file must be a regular file that others cannot read (mode 0600, or 0640 if it is "
		       "root's)";
	file = AllocateFile(path, "r");
	if (file == NULL)
		return psprintf("could not read acemq.otlp_headers_file: %m");
	for (int number = 1; problem == NULL && (line = pg_get_line(file, NULL)) != NULL; number++)
		if (!add_header_line(headers, line))
			problem =
			    psprintf("line %d of acemq.otlp_headers_file is not UTF-8 text of the form \"Name: value\"", number);
	FreeFile(file);
	return problem;
}

/* The buffer has room already: an error must not unwind through libcurl. */
static size_t
keep_response(char *data, size_t size, size_t count, void *argument)
{
	StringInfo response = argument;

	appendBinaryStringInfo(response, data, (int) Min(size * count, MAX_RESPONSE - response->len));
	return size * count;
}

static CURL *
new_transfer(const StringInfoData *request, struct curl_slist *headers, StringInfo response)
{
	CURL *curl = curl_easy_init();

	check_allocated(curl);
	initStringInfo(response);
	enlargeStringInfo(response, MAX_RESPONSE);
	curl_easy_setopt(curl, CURLOPT_URL, traces_url());
	curl_easy_setopt(curl, CURLOPT_PROXY, ""); /* not what the postmaster's environment happens to hold */
	curl_easy_setopt(curl, CURLOPT_USERAGENT, "acemq/" ACEMQ_VERSION);
	curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
	curl_easy_setopt(curl, CURLOPT_POSTFIELDS, request->data);
	curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE, (long) request->len);
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, keep_response);
	curl_easy_setopt(curl, CURLOPT_WRITEDATA, response);
	curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, TIMEOUT_MS);
	curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
#if CURL_AT_LEAST_VERSION(7, 87, 0)
	curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L); /* after a timeout, do not wait for the name lookup to end */
#endif
	return curl;
}

static CURLcode
perform(CURL *curl)
{
	CURLMcode status = curl_multi_add_handle(multi, curl);
	CURLcode code;
	int count;

	while (status == CURLM_OK)
	{
		CURLMsg *done;
		sigset_t before;

		/* A thread that libcurl starts for a name lookup inherits the mask, so it never runs our signal handlers. */
		sigprocmask(SIG_SETMASK, &BlockSig, &before);
		status = curl_multi_perform(multi, &count);
		sigprocmask(SIG_SETMASK, &before, NULL);
		done = curl_multi_info_read(multi, &count);
		if (done != NULL)
		{
			code = done->data.result;
			curl_multi_remove_handle(multi, curl);
			return code;
		}
		if (status == CURLM_OK)
			status = curl_multi_poll(multi, NULL, 0, POLL_MS, NULL);
		CHECK_FOR_INTERRUPTS();
		if (!PostmasterIsAlive())
			proc_exit(1);
	}
	elog(ERROR, "libcurl failed: %s", curl_multi_strerror(status));
}

/* The number in {"partialSuccess": {"rejectedSpans": "2"}}, or 0. */
static int64
rejected_spans(const char *response)
{
	const char *key = strstr(response, "\"rejectedSpans\"");
	int64 count;

	if (key == NULL)
		return 0;
	key += strlen("\"rejectedSpans\"");
	count = strtoll(key + strspn(key, ": \t\r\n\""), NULL, 10);
	return Max(count, 0);
}

/* OTLP defines which answers allow a retry. */
static OtlpResult
read_answer(CURL *curl, const char *response)
{
	long status = 0;
	curl_off_t retry_after_s = 0;
	int64 rejected = rejected_spans(response);

	curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	if (status / 100 == 2)
		return (OtlpResult){rejected, rejected > 0 ? "the collector rejected some spans" : ""};
	curl_easy_getinfo(curl, CURLINFO_RETRY_AFTER, &retry_after_s);
	return (OtlpResult){OTLP_ALL_LOST, psprintf("the collector answered with HTTP status %ld", status),
	                    status == 429 || (status >= 502 && status <= 504), Min(retry_after_s, PG_INT32_MAX) * 1000};
}

OtlpResult
otlp_post(const StringInfoData *request)
{
	struct curl_slist *headers = NULL;
	OtlpResult result = {OTLP_ALL_LOST, read_headers_file(&headers)};

	if (result.error == NULL)
	{
		StringInfoData response;
		CURL *curl;
		CURLcode code;

		add_header(&headers, "Content-Type: application/json");
		add_header(&headers, "Expect:"); /* or libcurl waits for "100 Continue" before a large body */
		curl = new_transfer(request, headers, &response);
		code = perform(curl);
		if (code == CURLE_OK)
			result = read_answer(curl, response.data);
		else
			result = (OtlpResult){OTLP_ALL_LOST, psprintf("the request failed: %s", curl_easy_strerror(code)), true};
		curl_easy_cleanup(curl);
	}
	curl_slist_free_all(headers);
	return result;
}
