/*
 * link_options.c
 *		What the settings say of a connection to the broker.
 *
 * May depend on: link_options.h, src/config/guc.h.
 */
#include "link_options.h"

#include <limits.h>
#include <unistd.h>

#include "storage/fd.h"

#include "settings.h"

/* The broker drops a silent connection within three heartbeats.  Short ones get some time to spare. */
#define DEAD_HEARTBEATS        3
#define MIN_DEAD_CONNECTION_MS 10000

static int shortest_url_heartbeat_s = MAX_HEARTBEAT_S;

char *
link_settings(void)
{
	return psprintf("%s|%s|%s|%s|%s|%d|%d", acemq_url ? acemq_url : "", acemq_password_file ? acemq_password_file : "",
	                acemq_tls_ca_file ? acemq_tls_ca_file : "", acemq_tls_cert_file ? acemq_tls_cert_file : "",
	                acemq_tls_key_file ? acemq_tls_key_file : "", acemq_tls_verify, acemq_heartbeat);
}

static bool misconfigured(BrokerError *error, const char *format, ...) pg_attribute_printf(2, 3);

/* Fill in *error and return false. */
static bool
misconfigured(BrokerError *error, const char *format, ...)
{
	va_list args;

	error->kind = BROKER_MISCONFIGURED;
	va_start(args, format);
	vsnprintf(error->text, sizeof(error->text), format, args);
	va_end(args);
	return false;
}

bool
link_settings_agree(const BrokerEndpoint *endpoints, int count, BrokerError *error)
{
	const char *tls_file = acemq_tls_ca_file[0] != '\0'     ? "acemq.tls_ca_file"
	                       : acemq_tls_cert_file[0] != '\0' ? "acemq.tls_cert_file"
	                       : acemq_tls_key_file[0] != '\0'  ? "acemq.tls_key_file"
	                                                        : NULL;

	for (int i = 0; i < count; i++)
	{
		if (tls_file != NULL && !endpoints[i].tls)
			return misconfigured(error, "%s is set, but acemq.url has a URL without TLS: write amqps://, or unset it",
			                     tls_file);
		if (strcmp(endpoints[i].vhost, endpoints[0].vhost) != 0)
			return misconfigured(error, "the URLs in acemq.url name different virtual hosts: give each the same one");
	}
	return true;
}

/* A URL's parameters come before the settings. */
static void
fill_options(BrokerOptions *options, const BrokerEndpoint *url, const char *connection_name)
{
	memset(options, 0, sizeof(*options));
	options->io_timeout_ms = acemq_io_timeout;
	options->connect_timeout_ms = url->connect_timeout_ms ? url->connect_timeout_ms : acemq_connect_timeout;
	options->heartbeat_s = url->heartbeat_s ? url->heartbeat_s : acemq_heartbeat;
	options->tls_ca_file = url->tls_ca_file ? url->tls_ca_file : acemq_tls_ca_file;
	options->tls_cert_file = url->tls_cert_file ? url->tls_cert_file : acemq_tls_cert_file;
	options->tls_key_file = url->tls_key_file ? url->tls_key_file : acemq_tls_key_file;
	options->tls_verify_peer = url->tls_verify || acemq_tls_verify != ACEMQ_TLS_VERIFY_NONE;
	options->tls_verify_host = url->tls_verify || acemq_tls_verify == ACEMQ_TLS_VERIFY_FULL;
	options->connection_name = connection_name;
}

bool
is_private_file(const struct stat *st)
{
	mode_t forbidden = st->st_uid == 0 ? S_IWGRP | S_IXGRP | S_IRWXO : S_IRWXG | S_IRWXO;

	return S_ISREG(st->st_mode) && (st->st_mode & forbidden) == 0;
}

/* Kubernetes's fsGroup opens every file of a volume to a group, which is harmless in a closed data directory. */
static bool
is_in_private_directory(const char *path)
{
	char directory[PATH_MAX];
	struct stat st;

	if (realpath(path, directory) == NULL)
		return false;
	get_parent_directory(directory);
	return stat(directory, &st) == 0 && st.st_uid == geteuid() && (st.st_mode & (S_IRWXG | S_IRWXO)) == 0;
}

/* What the file is comes first: to open a FIFO would wait for its other end. */
static bool
read_password(LinkLogin *login, BrokerError *error)
{
	const char *path = acemq_password_file;
	char *line = login->password;
	struct stat st;
	FILE *file = NULL;
	bool found = stat(path, &st) == 0;
	bool got;

	if (found && is_in_private_directory(path))
		st.st_mode &= ~S_IRWXG;
	if (found && !is_private_file(&st))
		return misconfigured(error,
		                     "acemq.password_file must be a regular file that others cannot read (mode 0600, or 0640 "
		                     "if it is root's): \"%s\"",
		                     path);
	if (found)
		file = AllocateFile(path, "r");
	if (file == NULL)
		return misconfigured(error, "could not read acemq.password_file: %s: \"%s\"", strerror(errno), path);
	got = fgets(line, sizeof(login->password), file) != NULL;
	FreeFile(file);
	if (!got)
		return misconfigured(error, "acemq.password_file is empty: \"%s\"", path);
	if (strncmp(line, "\xFF\xFE", 2) == 0 || strncmp(line, "\xFE\xFF", 2) == 0)
		return misconfigured(error, "acemq.password_file is saved as UTF-16, not UTF-8: \"%s\"", path);
	if (strncmp(line, UTF8_BOM, UTF8_BOM_LEN) == 0)
		line += UTF8_BOM_LEN;
	line[strcspn(line, "\r\n")] = '\0';
	if (strlen(line) > LINK_MAX_PASSWORD)
		return misconfigured(error, "acemq.password_file has more than %d bytes in its first line: \"%s\"",
		                     LINK_MAX_PASSWORD, path);
	login->endpoint.password = line;
	return true;
}

bool
link_login_begin(LinkLogin *login, const BrokerEndpoint *endpoint, const char *connection_name, BrokerError *error)
{
	login->endpoint = *endpoint;
	fill_options(&login->options, endpoint, connection_name);
	if (endpoint->heartbeat_s > 0)
		shortest_url_heartbeat_s = Min(shortest_url_heartbeat_s, endpoint->heartbeat_s);

	/* A pasted URL must not replace the authorities that an administrator has chosen. */
	if (acemq_tls_ca_file[0] != '\0' && strcmp(login->options.tls_ca_file, acemq_tls_ca_file) != 0)
		return misconfigured(error, "cacertfile in acemq.url differs from acemq.tls_ca_file");
	if (acemq_password_file[0] == '\0' || read_password(login, error))
		return true;
	link_login_end(login, NULL);
	return false;
}

/* Blanks may be part of a password, so they are sent, and mentioned only if the broker refuses it. */
static const char *
password_oddity(const char *password)
{
	if (password[0] == '\0')
		return " (the first line of acemq.password_file is empty)";
	if (strchr(" \t", password[0]) != NULL || strchr(" \t", password[strlen(password) - 1]) != NULL)
		return " (the password in acemq.password_file begins or ends with a blank)";
	return "";
}

void
link_login_end(LinkLogin *login, BrokerError *error)
{
	if (error != NULL && error->kind == BROKER_LOGIN_REFUSED && acemq_password_file[0] != '\0')
		strlcat(error->text, password_oddity(login->endpoint.password), sizeof(error->text));
	explicit_bzero(login->password, sizeof(login->password));
}

int
link_shortest_heartbeat_s(void)
{
	return Min(acemq_heartbeat, shortest_url_heartbeat_s);
}

int
link_longest_heartbeat_s(void)
{
	return broker_url_longest_heartbeat_s(acemq_url ? acemq_url : "", acemq_heartbeat);
}

int64
link_dead_connection_ms(void)
{
	return Max(DEAD_HEARTBEATS * link_longest_heartbeat_s() * INT64CONST(1000), MIN_DEAD_CONNECTION_MS);
}
