/*
 * tls.c
 *		Connecting with TLS: whom we trust, who we are, and the reason in words
 *		when the broker is not to be trusted.
 *
 * The library opens the socket itself here, and nothing can interrupt its
 * connect: so it gets an address that has just answered us.  What it checks
 * differs between its versions (0.11 knows host names only, no addresses, and
 * tells no reasons), so verification is OpenSSL's own, with a callback that
 * remembers what was wrong.
 *
 * May depend on: conn_internal.h, OpenSSL.
 */
#include "conn_internal.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * Certificates that the AceMQ libraries generate for tests carry this in
 * their subject.  Their keys are public: never to be trusted, in any mode.
 */
static const char development_marker[] = "ACEMQ DEVELOPMENT ONLY - DO NOT TRUST";

/* What the callbacks need and find; hangs off the SSL_CTX. */
typedef struct TlsVerdict
{
	const char *host; /* as the URL names it */
	bool verify;      /* else everything but a development certificate passes */
	int code;         /* X509_V_ERR_..., the first failure */
	bool development; /* a development certificate was presented */
	SSL *session;     /* the library's, which has no function that returns it */
} TlsVerdict;

const char *
broker_tls_reason(void)
{
	/* The first is the cause, those behind it say who stumbled over it. */
	const char *reason = ERR_reason_error_string(ERR_peek_error());

	return reason != NULL ? reason : "";
}

/* The text is looked for in the encoded certificate: no field, encoding or nesting hides it. */
static bool
is_development_certificate(X509 *certificate)
{
	unsigned char *der = NULL;
	int len = i2d_X509(certificate, &der);
	bool found;

	if (len <= 0)
		return false;
	found = memmem(der, len, development_marker, sizeof(development_marker) - 1) != NULL;
	OPENSSL_free(der);
	return found;
}

static bool
any_development_certificate(const STACK_OF(X509) * certificates)
{
	for (int i = 0; i < sk_X509_num(certificates); i++)
	{
		if (is_development_certificate(sk_X509_value(certificates, i)))
			return true;
	}
	return false;
}

/* Called by OpenSSL for every certificate of the chain and every problem with one. */
static int
verify_certificate(int ok, X509_STORE_CTX *store)
{
	SSL *ssl = X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx());
	TlsVerdict *verdict = SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));
	X509 *current = X509_STORE_CTX_get_current_cert(store);

	if ((current != NULL && is_development_certificate(current)) ||
	    any_development_certificate(X509_STORE_CTX_get0_untrusted(store)))
	{
		verdict->development = true;
		X509_STORE_CTX_set_error(store, X509_V_ERR_CERT_REJECTED);
		return 0;
	}
	if (ok)
		return 1;
	if (!verdict->verify)
	{
		X509_STORE_CTX_set_error(store, X509_V_OK);
		return 1;
	}
	if (verdict->code == X509_V_OK)
		verdict->code = X509_STORE_CTX_get_error(store);
	return 0;
}

/* An encrypted key must not make OpenSSL ask at a terminal. */
static int
no_passphrase(char *buffer, int size, int for_writing, void *arg)
{
	return 0;
}

static bool
is_address(const char *host)
{
	unsigned char address[sizeof(struct in6_addr)];

	return inet_pton(AF_INET, host, address) == 1 || inet_pton(AF_INET6, host, address) == 1;
}

/*
 * The handshake begins: if the guard fired while the library was still
 * connecting, there was no socket yet that could have been shut down.  And the
 * library, which knows an address only, would ask for no name (SNI).
 */
static void
handshake_progress(const SSL *ssl, int where, int value)
{
	TlsVerdict *verdict = SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));

	verdict->session = unconstify(SSL *, ssl);
	/* RFC 6066 forbids an address as the server name. */
	if ((where & SSL_CB_HANDSHAKE_START) != 0)
		(void) SSL_set_tlsext_host_name(unconstify(SSL *, ssl), (is_address(verdict->host) ? NULL : verdict->host));
	guard_repeat();
}

/* OpenSSL would say "system lib", and wait for ever for the other end of a FIFO. */
static bool
is_readable(const char *file, BrokerError *error)
{
	struct stat status;

	if (stat(file, &status) != 0 || access(file, R_OK) != 0)
		return broker_fail(error, BROKER_MISCONFIGURED, "could not read file \"%s\": %s", file, strerror(errno));
	if (!S_ISREG(status.st_mode))
		return broker_fail(error, BROKER_MISCONFIGURED, "could not read file \"%s\": %s", file,
		                   "it is not a regular file");
	return true;
}

/* By the rules that the server has for its own key: root may share it with a group. */
static bool
is_secret(const char *file, BrokerError *error)
{
	struct stat status;

	if (!is_readable(file, error))
		return false;
	if (stat(file, &status) == 0 && (status.st_mode & (status.st_uid == 0 ? 0027 : 0077)) == 0)
		return true;
	return broker_fail(error, BROKER_MISCONFIGURED,
	                   "client key \"%s\" must be one that others cannot read (mode 0600, or 0640 if it is root's)",
	                   file);
}

static bool
trust_authorities(SSL_CTX *context, const BrokerOptions *options, BrokerError *error)
{
	const char *file = options->tls_ca_file;
	STACK_OF(X509_OBJECT) * objects;

	if (file == NULL || file[0] == '\0')
	{
		if (SSL_CTX_set_default_verify_paths(context) == 1)
			return true;
		return broker_fail(error, BROKER_MISCONFIGURED, "could not load the system's certificate authorities: %s",
		                   broker_tls_reason());
	}

	if (!is_readable(file, error))
		return false;
	if (SSL_CTX_load_verify_locations(context, file, NULL) != 1)
		return broker_fail(error, BROKER_MISCONFIGURED, "could not load certificate authorities from \"%s\": %s", file,
		                   broker_tls_reason());

	objects = X509_STORE_get0_objects(SSL_CTX_get_cert_store(context));
	for (int i = 0; i < sk_X509_OBJECT_num(objects); i++)
	{
		X509 *certificate = X509_OBJECT_get0_X509(sk_X509_OBJECT_value(objects, i));

		if (certificate != NULL && is_development_certificate(certificate))
			return broker_fail(error, BROKER_MISCONFIGURED, "file \"%s\" holds a development certificate", file);
	}
	return true;
}

static bool
present_certificate(SSL_CTX *context, const BrokerOptions *options, BrokerError *error)
{
	const char *certificate = options->tls_cert_file;
	const char *key = options->tls_key_file;
	bool has_certificate = certificate != NULL && certificate[0] != '\0';
	bool has_key = key != NULL && key[0] != '\0';
	STACK_OF(X509) *chain = NULL;

	if (!has_certificate && !has_key)
		return true;
	if (!has_certificate || !has_key)
		return broker_fail(error, BROKER_MISCONFIGURED, "a client certificate and its key go together, one is missing");

	if (!is_readable(certificate, error) || !is_secret(key, error))
		return false;
	if (SSL_CTX_use_certificate_chain_file(context, certificate) != 1)
		return broker_fail(error, BROKER_MISCONFIGURED, "could not load client certificate \"%s\": %s", certificate,
		                   broker_tls_reason());
	SSL_CTX_get0_chain_certs(context, &chain);
	if (is_development_certificate(SSL_CTX_get0_certificate(context)) || any_development_certificate(chain))
		return broker_fail(error, BROKER_MISCONFIGURED, "file \"%s\" holds a development certificate", certificate);

	SSL_CTX_set_default_passwd_cb(context, no_passphrase);
	if (SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM) != 1 || SSL_CTX_check_private_key(context) != 1)
		return broker_fail(error, BROKER_MISCONFIGURED, "could not use client key \"%s\": %s", key,
		                   broker_tls_reason());
	return true;
}

/* Which name the broker's certificate has to be for. */
static bool
expect_name(SSL_CTX *context, const char *host)
{
	X509_VERIFY_PARAM *param = SSL_CTX_get0_param(context);

	if (is_address(host))
		return X509_VERIFY_PARAM_set1_ip_asc(param, host) == 1;
	X509_VERIFY_PARAM_set_hostflags(param, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
	return X509_VERIFY_PARAM_set1_host(param, host, strlen(host)) == 1;
}

static bool
configure(SSL_CTX *context, TlsVerdict *verdict, const BrokerOptions *options, BrokerError *error)
{
	SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
	SSL_CTX_set_app_data(context, verdict);
	SSL_CTX_set_info_callback(context, handshake_progress);

	/* Also if nothing is to be verified: the callback looks for development certificates. */
	SSL_CTX_set_verify(context, SSL_VERIFY_PEER, verify_certificate);
	verdict->verify = options->tls_verify_peer;
	if (options->tls_verify_peer && options->tls_verify_host && !expect_name(context, verdict->host))
		return broker_fail(error, BROKER_MISCONFIGURED,
		                   "a certificate cannot be checked against the host name of the URL");
	return trust_authorities(context, options, error) && present_certificate(context, options, error);
}

/* What is wrong with the broker's certificate, in words that help. */
static const char *
certificate_problem(int code)
{
	switch (code)
	{
		case X509_V_ERR_CERT_HAS_EXPIRED:
			return "it has expired";
		case X509_V_ERR_CERT_NOT_YET_VALID:
			return "it is not valid yet";
		case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
			return "it is self-signed and not among the trusted ones";
		case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
			return "the authority that signed it is self-signed and not among the trusted ones";
		case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
		case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
		case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
			return "the authority that signed it is not among the trusted ones";
		case X509_V_ERR_HOSTNAME_MISMATCH:
			return "it is for another host name";
		case X509_V_ERR_IP_ADDRESS_MISMATCH:
			return "it is for another address";
		default:
			return X509_verify_cert_error_string(code);
	}
}

static const char *
connect_problem(int status, GuardOutcome outcome, int save_errno)
{
	const char *reason = broker_tls_reason();

	if (outcome == GUARD_KICKED)
		return "the process is being terminated";
	if (outcome == GUARD_TIMED_OUT || status == AMQP_STATUS_TIMEOUT)
		return "timed out";
	/* OpenSSL's words for an answer that is no TLS at all. */
	if (strcmp(reason, "wrong version number") == 0)
		return "the server does not speak TLS on this port (wrong version number)";
	if (status == AMQP_STATUS_SSL_CONNECTION_FAILED && reason[0] == '\0')
		return "the broker closed the connection during the TLS handshake";
	if (reason[0] != '\0')
		return reason;
	if (status != AMQP_STATUS_SOCKET_ERROR)
		return amqp_error_string2(status);

	/* The library asks for the reason of a connect that failed later, but keeps it to itself. */
	return save_errno == 0 || save_errno == EINPROGRESS ? "connection refused or host unreachable"
	                                                    : strerror(save_errno);
}

/*
 * Which address of the host answers?  The connection that finds it out is closed
 * when the library's handle for TLS takes its place.
 */
static bool
find_address(BrokerConn *conn, const BrokerEndpoint *endpoint, const BrokerOptions *options, char *address, Size size,
             BrokerError *error)
{
	struct sockaddr_storage peer;
	socklen_t len = sizeof(peer);

	if (!broker_dial_tcp(conn, endpoint, options, error))
		return false;
	if (getpeername(broker_socket(conn), (struct sockaddr *) &peer, &len) == 0 &&
	    getnameinfo((struct sockaddr *) &peer, len, address, size, NULL, 0, NI_NUMERICHOST) == 0)
		return true;
	return broker_fail(error, BROKER_UNREACHABLE, "could not connect to %s: %s", broker_endpoint_text(endpoint),
	                   "the connection was closed at once");
}

static pgsocket
socket_of(void *arg)
{
	return amqp_get_sockfd((amqp_connection_state_t) arg);
}

bool
broker_dial_tls(BrokerConn *conn, const BrokerEndpoint *endpoint, const BrokerOptions *options, BrokerError *error)
{
	struct timeval timeout = {options->connect_timeout_ms / 1000, (options->connect_timeout_ms % 1000) * 1000};
	TlsVerdict *verdict = MemoryContextAllocZero(conn->context, sizeof(TlsVerdict));
	const char *where = broker_endpoint_text(endpoint);
	char address[NI_MAXHOST];
	amqp_socket_t *socket;
	GuardOutcome outcome;
	int status;
	int save_errno;

	if (!find_address(conn, endpoint, options, address, sizeof(address), error))
		return false;
	socket = amqp_ssl_socket_new(conn->rabbit);
	if (socket == NULL)
		return broker_fail(error, BROKER_UNREACHABLE, "could not set up TLS");
	ERR_clear_error();
	verdict->host = MemoryContextStrdup(conn->context, endpoint->host);
	if (!configure(amqp_ssl_socket_get_context(socket), verdict, options, error))
		return false;

	/* The library's own checks would only repeat ours, with less to say. */
	amqp_ssl_socket_set_verify_peer(socket, 0);
	amqp_ssl_socket_set_verify_hostname(socket, 0);

	guard_begin_opening(socket_of, conn->rabbit, options->connect_timeout_ms);
	errno = 0;
	status = amqp_socket_open_noblock(socket, address, endpoint->port, &timeout);
	save_errno = errno;
	outcome = guard_end();

	if (status == AMQP_STATUS_OK && outcome == GUARD_QUIET)
	{
		conn->tls = verdict->session;
		return true;
	}
	if (verdict->development)
		return broker_fail(error, BROKER_UNREACHABLE, "%s presented a development certificate", where);
	if (verdict->code != X509_V_OK)
		return broker_fail(error, BROKER_UNREACHABLE, "the certificate of %s was refused: %s", where,
		                   certificate_problem(verdict->code));
	return broker_fail(error, BROKER_UNREACHABLE, "could not connect to %s: %s", where,
	                   connect_problem(status, outcome, save_errno));
}

static int
io_result(SSL *session, int result)
{
	switch (SSL_get_error(session, result))
	{
		case SSL_ERROR_NONE:
			return result;
		case SSL_ERROR_WANT_READ:
		case SSL_ERROR_WANT_WRITE:
			return 0;
		case SSL_ERROR_ZERO_RETURN:
			return AMQP_STATUS_CONNECTION_CLOSED;
		case SSL_ERROR_SYSCALL:
			return errno != 0 ? AMQP_STATUS_SOCKET_ERROR : AMQP_STATUS_CONNECTION_CLOSED;
		default:
			return AMQP_STATUS_SSL_ERROR;
	}
}

int
tls_read(BrokerConn *conn, char *data, Size len)
{
	ERR_clear_error();
	errno = 0;
	return io_result(conn->tls, SSL_read(conn->tls, data, (int) len));
}

/* One record at a time, so that the caller sees progress on a slow network. */
int
tls_write(BrokerConn *conn, const char *data, Size len)
{
	ERR_clear_error();
	errno = 0;
	return io_result(conn->tls, SSL_write(conn->tls, data, (int) Min(len, SSL3_RT_MAX_PLAIN_LENGTH)));
}
