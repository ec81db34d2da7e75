/*
 * link_options.h
 *		What the settings say of a connection to the broker.
 *
 * May depend on: acemq.h.
 */
#ifndef ACEMQ_LINK_OPTIONS_H
#define ACEMQ_LINK_OPTIONS_H

#include "base/acemq.h"

typedef struct BrokerOptions
{
	int io_timeout_ms;
	int connect_timeout_ms;
	int heartbeat_s;
	const char *tls_ca_file; /* NULL or empty: the system's trust store */
	const char *tls_cert_file;
	const char *tls_key_file;
	bool tls_verify_peer;
	bool tls_verify_host;
	const char *connection_name; /* client property connection_name, shown by the broker */
} BrokerOptions;

typedef enum BrokerFailure
{
	BROKER_UNREACHABLE,   /* name, TCP, TLS, handshake, timeout */
	BROKER_LOGIN_REFUSED, /* wrong credentials or vhost: back off long */
	BROKER_MISCONFIGURED  /* a TLS file that cannot be read, and the like */
} BrokerFailure;

typedef struct BrokerError
{
	BrokerFailure kind;
	char text[ACEMQ_ERROR_TEXT]; /* one line, valid UTF-8, never a password */
} BrokerError;

/* Everything a new connection would be made differently for, as one string; a password may be in it. */
extern char *link_settings(void);

extern void link_fill_options(BrokerOptions *options, const char *connection_name);

/* A token of OAuth 2 has a few thousand. */
#define LINK_MAX_PASSWORD 16384

/* First line of acemq.password_file.  One that others can read is refused, as libpq refuses such a .pgpass. */
extern bool link_read_password(char *buffer, Size size, BrokerError *error);

#endif /* ACEMQ_LINK_OPTIONS_H */
