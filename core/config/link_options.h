/*
 * link_options.h
 *		What the settings say of a connection to the broker.
 *
 * May depend on: broker_url.h.
 */
#ifndef ACEMQ_LINK_OPTIONS_H
#define ACEMQ_LINK_OPTIONS_H

#include "broker_url.h"

#include <sys/stat.h>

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

/* PostgreSQL's rule for key files: a file of root's may be readable by its group. */
extern bool is_private_file(const struct stat *st);

/* A token of OAuth 2 has a few thousand. */
#define LINK_MAX_PASSWORD 16384

/* The arguments of one broker_connect(). */
typedef struct LinkLogin
{
	BrokerEndpoint endpoint;
	BrokerOptions options;
	char password[UTF8_BOM_LEN + LINK_MAX_PASSWORD + 2]; /* with the end of its line */
} LinkLogin;

/* Do the URLs agree with each other and with the TLS files?  If not, none may be used: see *error. */
extern bool link_settings_agree(const BrokerEndpoint *endpoints, int count, BrokerError *error);

/* Combine the URL, the settings and the first line of acemq.password_file.  False: see *error. */
extern bool link_login_begin(LinkLogin *login, const BrokerEndpoint *endpoint, const char *connection_name,
                             BrokerError *error);

/* Erase the password.  A refused login in *error, which may be NULL, is told of anything odd about it. */
extern void link_login_end(LinkLogin *login, BrokerError *error);

/* For wake-up times: acemq.heartbeat, or the shortest that a URL has asked this process for. */
extern int link_shortest_heartbeat_s(void);

/* For waits for a dead connection, which may have used any of the URLs. */
extern int link_longest_heartbeat_s(void);

/* A connection that the broker keeps for longer than this is alive. */
extern int64 link_dead_connection_ms(void);

#endif /* ACEMQ_LINK_OPTIONS_H */
