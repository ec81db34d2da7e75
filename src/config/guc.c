/*-------------------------------------------------------------------------
 *
 * guc.c
 *		Every setting of the extension, in tables.
 *
 * What the worker uses is PGC_SUSET and not PGC_SIGHUP, so that ALTER DATABASE
 * can give each database its own broker.  A reload is enough for what stands
 * in the configuration file; a worker reads what ALTER DATABASE says when it
 * starts (acemq.worker_restart()).  Limits on rows are PGC_SUSET as well: a
 * session must not lift them for itself.  The session's own are acemq.origin,
 * acemq.owner, acemq.deploy_strict, acemq.state_auto_refresh, the trace context
 * and acemq.idempotency_*.
 *
 * May depend on: broker_url.h, utf8.h.
 *
 *-------------------------------------------------------------------------
 */
#include "guc.h"

#include "base/utf8.h"
#include "config/broker_url.h"

#include <limits.h>
#include <unistd.h>

#include "lib/stringinfo.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/guc.h"

char *acemq_key_file = "";
int acemq_poll_interval = 1000;
int acemq_max_attempts = 10;
int acemq_retry_delay = 1000;
int acemq_retry_delay_max = 300000;
int acemq_outbox_retention = 0;
int acemq_saga_retention = -1;
int acemq_dead_letter_retention = -1;
int acemq_claim_check_retention = -1;
int acemq_repair_retention = 30 * 86400;
int acemq_max_headers_size = 64;
int acemq_idempotency_lease = 300000;
int acemq_idempotency_retention = 86400;
int acemq_claim_check_threshold = -1;
int acemq_queue_read_limit = 0;
char *acemq_claim_check_directory = "";
char *acemq_claim_check_fetch = "";
char *acemq_origin = "";
char *acemq_owner = "";
char *acemq_otlp_endpoint = "";
char *acemq_otlp_service_name = "";
char *acemq_otlp_headers_file = "";
int acemq_max_databases = 16;
#ifdef ACEMQ_KILL_POINTS
char *acemq_kill_point = "";
#endif

/* Only SQL reads these. */
static bool deploy_strict = true;
static bool state_auto_refresh = true;

#define MS_PER_DAY      (24 * 3600 * 1000)
#define S_PER_TEN_YEARS (10 * 366 * 24 * 3600)

typedef struct IntSetting
{
	const char *name;
	int *variable;
	int min;
	int max;
	int unit;
	GucContext context;
	const char *description;
} IntSetting;

static const IntSetting int_settings[] = {
    {"acemq.io_timeout", &acemq_io_timeout, 1000, 60000, GUC_UNIT_MS, PGC_SUSET,
     "Longest time one request to the broker may take, answer included."},
    {"acemq.connect_timeout", &acemq_connect_timeout, MIN_CONNECT_TIMEOUT_MS, MAX_CONNECT_TIMEOUT_MS, GUC_UNIT_MS,
     PGC_SUSET, "Longest time one step of connecting to the broker may take."},
    {"acemq.heartbeat", &acemq_heartbeat, 1, MAX_HEARTBEAT_S, GUC_UNIT_S, PGC_SUSET,
     "Interval of heartbeats on the connection to the broker."},
    {"acemq.max_in_flight", &acemq_max_in_flight, 1, ACEMQ_MAX_IN_FLIGHT, 0, PGC_SUSET,
     "Most messages sent and not yet confirmed."},
    {"acemq.max_in_flight_bytes", &acemq_max_in_flight_bytes, 64, 1024 * 1024, GUC_UNIT_KB, PGC_SUSET,
     "Most bytes of messages in the worker's memory, sent or waiting to be sent."},
    {"acemq.confirm_timeout", &acemq_confirm_timeout, 1000, 3600 * 1000, GUC_UNIT_MS, PGC_SUSET,
     "Time after which a missing confirm means that the connection is lost."},
    {"acemq.poll_interval", &acemq_poll_interval, 100, 60000, GUC_UNIT_MS, PGC_SUSET,
     "Time between looks at the outbox when nothing wakes the worker."},
    {"acemq.max_handlers", &acemq_max_handlers, 1, ACEMQ_MAX_HANDLERS, 0, PGC_SUSET,
     "Most handler processes of one database; each takes one of max_worker_processes."},
    {"acemq.max_attempts", &acemq_max_attempts, 1, 1000000, 0, PGC_SUSET,
     "Failed attempts after which a message is retired."},
    {"acemq.retry_delay", &acemq_retry_delay, 1, MS_PER_DAY, GUC_UNIT_MS, PGC_SUSET,
     "Delay after the first failed attempt; it doubles with each further one."},
    {"acemq.retry_delay_max", &acemq_retry_delay_max, 1, MS_PER_DAY, GUC_UNIT_MS, PGC_SUSET,
     "Longest delay between two attempts."},
    {"acemq.outbox_retention", &acemq_outbox_retention, 0, S_PER_TEN_YEARS, GUC_UNIT_S, PGC_SUSET,
     "How long published messages are kept; 0 deletes them when they are confirmed."},
    {"acemq.saga_retention", &acemq_saga_retention, -1, S_PER_TEN_YEARS, GUC_UNIT_S, PGC_SUSET,
     "How long finished saga runs are kept; -1 keeps all."},
    {"acemq.dead_letter_retention", &acemq_dead_letter_retention, -1, S_PER_TEN_YEARS, GUC_UNIT_S, PGC_SUSET,
     "How long the rows of acemq.dead_letters are kept; -1 keeps all."},
    {"acemq.claim_check_retention", &acemq_claim_check_retention, -1, S_PER_TEN_YEARS, GUC_UNIT_S, PGC_SUSET,
     "How long the payload of a claim check is kept after its message has left the outbox; -1 keeps all."},
    {"acemq.repair_retention", &acemq_repair_retention, -1, S_PER_TEN_YEARS, GUC_UNIT_S, PGC_SUSET,
     "How long the rows of acemq.repairs and the first bodies of corrected messages are kept; -1 keeps all."},
    {"acemq.max_body_size", &acemq_max_body_size, 1, ACEMQ_BODY_SIZE_LIMIT / 1024, GUC_UNIT_KB, PGC_SUSET,
     "Largest body outbox_add() accepts, and to which a compressed one is expanded."},
    {"acemq.max_payload_size", &acemq_max_payload_size, 1, 1024 * 1024, GUC_UNIT_KB, PGC_SUSET,
     "Largest received body that is parsed."},
    /* The envelope's own headers and the properties have to fit into the same frame of 128 kB. */
    {"acemq.max_headers_size", &acemq_max_headers_size, 1, 112, GUC_UNIT_KB, PGC_SUSET,
     "Largest headers outbox_add() accepts."},
    {"acemq.idempotency_lease", &acemq_idempotency_lease, 1, 24 * MS_PER_DAY, GUC_UNIT_MS, PGC_USERSET,
     "How long a claim of the idempotency store holds if its caller does not say."},
    {"acemq.idempotency_retention", &acemq_idempotency_retention, 1, S_PER_TEN_YEARS, GUC_UNIT_S, PGC_USERSET,
     "How long a confirmation of the idempotency store holds if its caller does not say."},
    /* A body that is checked in may be over acemq.max_body_size, so this is no session's own choice. */
    {"acemq.claim_check_threshold", &acemq_claim_check_threshold, -1, 1024 * 1024 * 1024, GUC_UNIT_BYTE, PGC_SUSET,
     "Size from which outbox_add() keeps a body in the claim-check store; -1 never."},
    {"acemq.queue_read_limit", &acemq_queue_read_limit, 0, INT_MAX, 0, PGC_SUSET,
     "Most messages that peek(), replay(), resend() and discard() may read and leave in a queue; 0 means no limit."},
};

typedef struct FileSetting
{
	const char *name;
	const char *description;
	char **variable;
} FileSetting;

static const FileSetting file_settings[] = {
    {"acemq.password_file", "File with the password for the broker, read at every connect.", &acemq_password_file},
    {"acemq.key_file", "File with the keys of encrypt() and decrypt(), read at every call.", &acemq_key_file},
    {"acemq.tls_ca_file", "File with the certificates of trusted authorities; empty: the system's.",
     &acemq_tls_ca_file},
    {"acemq.tls_cert_file", "File with the certificate shown to the broker.", &acemq_tls_cert_file},
    {"acemq.tls_key_file", "File with the private key of acemq.tls_cert_file.", &acemq_tls_key_file},
};

static const struct config_enum_entry tls_verify_options[] = {{"full", ACEMQ_TLS_VERIFY_FULL, false},
                                                              {"ca", ACEMQ_TLS_VERIFY_CA, false},
                                                              {"none", ACEMQ_TLS_VERIFY_NONE, false},
                                                              {NULL, 0, false}};

/* What acemq_origin_text() answers, as long as the setting does not change. */
static char origin_text[ACEMQ_MAX_SHORTSTR + 1];
static bool origin_text_valid = false;

static void define_broker_settings(void);
static bool check_url(char **newval, void **extra, GucSource source);
static bool is_kept_in_catalog(GucSource source);
static const char *show_url(void);
static bool check_origin(char **newval, void **extra, GucSource source);
static bool check_owner(char **newval, void **extra, GucSource source);
static void assign_origin(const char *newval, void *extra);
static void set_default_origin(void);

/*
 * '7' is seven seconds.  The hook cannot tell that from '7s', so the warning fails no strict deploy, and 60 is taken
 * for '1min'.  Only ALTER DATABASE and ALTER ROLE warn, and not each process that reads the value.
 */
static bool
check_retention(int *newval, void **extra, GucSource source)
{
	if (source == PGC_S_TEST && *newval > 0 && *newval < 100 && *newval != 60)
		ereport(WARNING, (errmsg("the retention is only %d s", *newval),
		                  errhint("Ignore this if you meant seconds.  For hours or days, write '%dh' or '%dd'.",
		                          *newval, *newval)));
	return true;
}

/* Any publisher can name a file of this directory, so it must not be the server's own. */
static bool
check_claim_directory(char **newval, void **extra, GucSource source)
{
	canonicalize_path(*newval);
	if (**newval == '\0' || (is_absolute_path(*newval) && strcmp(DataDir, *newval) != 0))
		return true;
	GUC_check_errdetail("The path must be absolute, and not that of the data directory.");
	return false;
}

/* Is the host at the start of this text followed by a port from 1 to 65535, or by none? */
static bool
has_valid_port(const char *host)
{
	const char *rest = host[0] == '[' ? strchr(host, ']') : host;
	char *end;
	long port;

	if (rest == NULL)
		return false;
	rest += strcspn(rest, ":/");
	if (rest[0] != ':')
		return true;
	port = strtol(rest + 1, &end, 10);
	return rest[1] != '+' && port >= 1 && port <= PG_UINT16_MAX && (*end == '\0' || *end == '/');
}

/* The default error message would repeat the value, and with it a password. */
static bool
check_otlp_endpoint(char **newval, void **extra, GucSource source)
{
	const char *url = *newval;
	const char *host = NULL;

	if (pg_strncasecmp(url, "http://", 7) == 0 || pg_strncasecmp(url, "https://", 8) == 0)
		host = strchr(url, '/') + 2;
	if (url[0] == '\0' ||
	    (host != NULL && strcspn(host, "/:") > 0 && strpbrk(host, "@?# \t\r\n") == NULL && has_valid_port(host)))
		return true;
	GUC_check_errmsg("invalid value for parameter \"acemq.otlp_endpoint\"");
	GUC_check_errdetail("It must be an http:// or https:// URL without a user, a query or white space. "
	                    "A port must be a number from 1 to 65535.");
	GUC_check_errhint("For example: http://collector:4318. Put credentials into \"acemq.otlp_headers_file\".");
	return false;
}

/* One process exports for the whole server, so only the service name can differ between databases. */
static void
define_trace_settings(void)
{
	DefineCustomStringVariable("acemq.traceparent", "W3C trace context of the messages that this session adds.",
	                           "An invalid value is ignored.", &acemq_traceparent, "", PGC_USERSET, 0, NULL, NULL,
	                           NULL);
	DefineCustomStringVariable("acemq.tracestate", "W3C trace state that goes with acemq.traceparent.",
	                           "An invalid value is ignored.", &acemq_tracestate, "", PGC_USERSET, 0, NULL, NULL, NULL);
	DefineCustomStringVariable("acemq.otlp_endpoint", "URL of the OpenTelemetry collector that spans are sent to.",
	                           "Empty: no spans are made.", &acemq_otlp_endpoint, "", PGC_SIGHUP, GUC_SUPERUSER_ONLY,
	                           check_otlp_endpoint, NULL, NULL);
	DefineCustomStringVariable("acemq.otlp_headers_file", "File with HTTP headers for the collector.", NULL,
	                           &acemq_otlp_headers_file, "", PGC_SIGHUP, GUC_SUPERUSER_ONLY, NULL, NULL, NULL);
	DefineCustomStringVariable("acemq.otlp_service_name", "Service name under which spans are exported.",
	                           "Empty: acemq.", &acemq_otlp_service_name, "", PGC_SUSET, 0, NULL, NULL, NULL);
}

static emit_log_hook_type next_log_hook;

/* At a reload, the server logs the new value of each changed setting, under the name as the file spells it. */
static void
hide_url(ErrorData *error)
{
	if (error->message_id != NULL && strcmp(error->message_id, "parameter \"%s\" changed to \"%s\"") == 0 &&
	    strcasestr(error->message, "acemq.url") != NULL)
		error->message = pstrdup("parameter \"acemq.url\" changed");
	if (next_log_hook != NULL)
		next_log_hook(error);
}

void
acemq_guc_init(bool preloading)
{
	next_log_hook = emit_log_hook;
	emit_log_hook = hide_url;
	define_broker_settings();
	define_trace_settings();

	for (int i = 0; i < lengthof(int_settings); i++)
	{
		const IntSetting *s = &int_settings[i];
		bool is_retention = strstr(s->name, "_retention") != NULL;

		DefineCustomIntVariable(s->name, s->description, NULL, s->variable, *s->variable, s->min, s->max, s->context,
		                        s->unit, is_retention ? check_retention : NULL, NULL, NULL);
	}

	DefineCustomStringVariable("acemq.claim_check_directory", "Directory in which services share claim-check payloads.",
	                           "Empty: payloads are kept in a table.", &acemq_claim_check_directory, "", PGC_SUSET,
	                           GUC_SUPERUSER_ONLY, check_claim_directory, NULL, NULL);
	/* Not a session's choice: it would run its own function inside another role's SECURITY DEFINER function. */
	DefineCustomStringVariable("acemq.claim_check_fetch", "Function that fetches a claim check found nowhere else.",
	                           "It takes the key as text and returns bytea.", &acemq_claim_check_fetch, "", PGC_SUSET,
	                           0, NULL, NULL, NULL);
	DefineCustomStringVariable("acemq.origin", "What x-acemq-origin says of messages added by this session.",
	                           "Empty: acemq@<host name>.", &acemq_origin, "", PGC_USERSET, 0, check_origin,
	                           assign_origin, NULL);
	DefineCustomStringVariable("acemq.owner", "Who claims keys of the idempotency store in this session.",
	                           "Empty: a random UUID of the session.", &acemq_owner, "", PGC_USERSET, 0, check_owner,
	                           NULL, NULL);
	DefineCustomBoolVariable("acemq.deploy_strict", "Whether a deploy that would warn fails instead.", NULL,
	                         &deploy_strict, true, PGC_USERSET, 0, NULL, NULL, NULL);
	DefineCustomBoolVariable("acemq.state_auto_refresh", "Whether state_define() refreshes copies that may be stale.",
	                         NULL, &state_auto_refresh, true, PGC_USERSET, 0, NULL, NULL, NULL);
	DefineCustomBoolVariable("acemq.relay", "Whether this database's worker relays.", NULL, &acemq_relay, true,
	                         PGC_SUSET, 0, NULL, NULL, NULL);
	DefineCustomBoolVariable("acemq.scheduler",
	                         "Whether this database's worker serves the ladder of scheduled messages.", NULL,
	                         &acemq_scheduler, true, PGC_SUSET, 0, NULL, NULL, NULL);

#ifdef ACEMQ_KILL_POINTS
	DefineCustomStringVariable("acemq.kill_point", "Step at which a worker dies (core/host/kill_points.h).", NULL,
	                           &acemq_kill_point, "", PGC_SUSET, GUC_SUPERUSER_ONLY, NULL, NULL, NULL);
#endif

	if (preloading)
		DefineCustomIntVariable("acemq.max_databases", "Most databases of this server that are served.",
		                        "Each takes one of max_worker_processes.", &acemq_max_databases, 16, 1,
		                        ACEMQ_MAX_DATABASES, PGC_POSTMASTER, 0, NULL, NULL, NULL);
}

/*
 * Where the broker is and what we trust: for superusers' eyes.  A role may be
 * allowed to read all settings without being one, so what SHOW says of the
 * URL has no password either, and pg_settings, which has the raw value in
 * reset_val, does not list it at all.
 */
static void
define_broker_settings(void)
{
	DefineCustomStringVariable("acemq.url", "Where the broker is: amqp:// or amqps:// URLs, separated by commas.",
	                           "Empty: nothing is relayed.  Shown without passwords.", &acemq_url, "", PGC_SUSET,
	                           GUC_SUPERUSER_ONLY | GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE, check_url, NULL, show_url);

	for (int i = 0; i < lengthof(file_settings); i++)
	{
		const FileSetting *s = &file_settings[i];

		DefineCustomStringVariable(s->name, s->description, NULL, s->variable, "", PGC_SUSET, GUC_SUPERUSER_ONLY, NULL,
		                           NULL, NULL);
	}

	DefineCustomEnumVariable("acemq.tls_verify", "How much of the broker's certificate is verified.",
	                         "full: authority and host name; ca: authority only; none: nothing.", &acemq_tls_verify,
	                         ACEMQ_TLS_VERIFY_FULL, tls_verify_options, PGC_SUSET, GUC_SUPERUSER_ONLY, NULL, NULL,
	                         NULL);
}

/*
 * Sets a message of its own in every case: the default one repeats the value,
 * and with it a password.
 */
static bool
check_url(char **newval, void **extra, GucSource source)
{
	BrokerEndpoint *endpoints;
	const char *problem;

	if (is_kept_in_catalog(source) && broker_url_has_password(*newval))
	{
		GUC_check_errcode(ERRCODE_INVALID_PARAMETER_VALUE);
		GUC_check_errmsg("a password in \"acemq.url\" cannot be kept in the catalogs");
		GUC_check_errdetail("Settings of databases, roles and functions can be read by everybody.");
		GUC_check_errhint("Leave the password out of the URL and set \"acemq.password_file\".");
		return false;
	}

	if (broker_url_parse(*newval, &endpoints, &problem) < 0)
	{
		GUC_check_errcode(ERRCODE_INVALID_PARAMETER_VALUE);
		GUC_check_errmsg("invalid value for parameter \"acemq.url\"");
		GUC_check_errdetail("The URL cannot be used: %s.", problem);
		GUC_check_errhint("A URL is amqp://user@host[:port][/vhost], or amqps://...");
		return false;
	}
	return true;
}

/* PGC_S_TEST is ALTER DATABASE, ALTER ROLE and CREATE FUNCTION ... SET trying a value before they store it. */
static bool
is_kept_in_catalog(GucSource source)
{
	switch (source)
	{
		case PGC_S_GLOBAL:
		case PGC_S_DATABASE:
		case PGC_S_USER:
		case PGC_S_DATABASE_USER:
		case PGC_S_TEST:
			return true;
		default:
			return false;
	}
}

static const char *
show_url(void)
{
	BrokerEndpoint *endpoints;
	const char *problem;
	int count = broker_url_parse(acemq_url, &endpoints, &problem);
	StringInfoData text;

	initStringInfo(&text);
	for (int i = 0; i < count; i++)
		appendStringInfo(&text, "%s%s", i > 0 ? "," : "", broker_endpoint_text(&endpoints[i]));
	return text.data;
}

static bool
check_origin(char **newval, void **extra, GucSource source)
{
	if (strlen(*newval) <= ACEMQ_MAX_SHORTSTR)
		return true;
	GUC_check_errdetail("\"acemq.origin\" must not be longer than %d bytes.", ACEMQ_MAX_SHORTSTR);
	return false;
}

/*
 * Characters, as the column counts them.  Nobody has verified the bytes that
 * come with a connection: of broken ones, counting would not stop at the end.
 */
static bool
check_owner(char **newval, void **extra, GucSource source)
{
	int len = strlen(*newval);

	if (len <= ACEMQ_MAX_OWNER ||
	    (pg_verify_mbstr(GetDatabaseEncoding(), *newval, len, true) && pg_mbstrlen(*newval) <= ACEMQ_MAX_OWNER))
		return true;
	GUC_check_errdetail("\"acemq.owner\" must not be longer than %d characters of the database's encoding.",
	                    ACEMQ_MAX_OWNER);
	return false;
}

static void
assign_origin(const char *newval, void *extra)
{
	origin_text_valid = false;
}

/*
 * The UTF-8 form of a text in another encoding may be longer than what the
 * check hook measured; it is cut then, because this is no place to fail.
 */
const char *
acemq_origin_text(void)
{
	const char *utf8;
	int len;

	if (origin_text_valid)
		return origin_text;

	if (acemq_origin[0] == '\0')
		set_default_origin();
	else
	{
		utf8 = utf8_from_server(acemq_origin, strlen(acemq_origin), &len, "acemq.origin");
		/* Nobody has verified the bytes of a configuration file. */
		(void) pg_verify_mbstr(PG_UTF8, utf8, len, false);
		len = pg_encoding_mbcliplen(PG_UTF8, utf8, len, ACEMQ_MAX_SHORTSTR);
		memcpy(origin_text, utf8, len);
		origin_text[len] = '\0';
	}
	origin_text_valid = true;
	return origin_text;
}

static void
set_default_origin(void)
{
	char host[HOST_NAME_MAX + 1] = "localhost";

	/* A name that does not fit is not terminated. */
	(void) gethostname(host, sizeof(host) - 1);
	host[sizeof(host) - 1] = '\0';
	snprintf(origin_text, sizeof(origin_text), "acemq@%s", host);
}
