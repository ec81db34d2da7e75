/*
 * link_options.c
 *		What the settings say of a connection to the broker.
 *
 * May depend on: link_options.h, src/config/guc.h.
 */
#include "link_options.h"

#include <sys/stat.h>

#include "storage/fd.h"

#include "guc.h"

char *
link_settings(void)
{
	return psprintf("%s|%s|%s|%s|%s|%d|%d", acemq_url ? acemq_url : "", acemq_password_file ? acemq_password_file : "",
	                acemq_tls_ca_file ? acemq_tls_ca_file : "", acemq_tls_cert_file ? acemq_tls_cert_file : "",
	                acemq_tls_key_file ? acemq_tls_key_file : "", acemq_tls_verify, acemq_heartbeat);
}

void
link_fill_options(BrokerOptions *options, const char *connection_name)
{
	memset(options, 0, sizeof(*options));
	options->io_timeout_ms = acemq_io_timeout;
	options->connect_timeout_ms = acemq_connect_timeout;
	options->heartbeat_s = acemq_heartbeat;
	options->tls_ca_file = acemq_tls_ca_file;
	options->tls_cert_file = acemq_tls_cert_file;
	options->tls_key_file = acemq_tls_key_file;
	options->tls_verify_peer = acemq_tls_verify != ACEMQ_TLS_VERIFY_NONE;
	options->tls_verify_host = acemq_tls_verify == ACEMQ_TLS_VERIFY_FULL;
	options->connection_name = connection_name;
}

/* What the file is comes first: to open a FIFO would wait for its other end. */
bool
link_read_password(char *buffer, Size size, BrokerError *error)
{
	struct stat st;
	FILE *file = NULL;
	bool found = stat(acemq_password_file, &st) == 0;
	bool got;

	error->kind = BROKER_MISCONFIGURED;
	if (found && (!S_ISREG(st.st_mode) || (st.st_mode & (S_IRWXG | S_IRWXO)) != 0))
	{
		snprintf(
		    error->text, sizeof(error->text),
		    "acemq.password_file must be a regular file that only the user of the server can read (mode 0600): \"%s\"",
		    acemq_password_file);
		return false;
	}
	if (found)
		file = AllocateFile(acemq_password_file, "r");
	if (file == NULL)
	{
		snprintf(error->text, sizeof(error->text), "could not read acemq.password_file: %s: \"%s\"", strerror(errno),
		         acemq_password_file);
		return false;
	}
	got = fgets(buffer, (int) size, file) != NULL;
	FreeFile(file);
	if (!got)
	{
		snprintf(error->text, sizeof(error->text), "acemq.password_file is empty: \"%s\"", acemq_password_file);
		return false;
	}
	if (strlen(buffer) + 1 == size && buffer[size - 2] != '\n')
	{
		snprintf(error->text, sizeof(error->text),
		         "acemq.password_file has more than %d bytes in its first line: \"%s\"", LINK_MAX_PASSWORD,
		         acemq_password_file);
		return false;
	}
	buffer[strcspn(buffer, "\r\n")] = '\0';
	return true;
}
