/*
 * broker_url.h
 *		acemq.url: a comma-separated list of amqp:// and amqps:// URLs.
 *
 * Parsed by us and not by librabbitmq, which silently fills in
 * guest@localhost, refuses UTF-8 in %-escapes and reads "/" as an empty vhost.
 * No message of this file ever repeats a password.
 *
 * May depend on: acemq.h.
 */
#ifndef ACEMQ_BROKER_URL_H
#define ACEMQ_BROKER_URL_H

#include "base/acemq.h"

/* Ranges of the query parameters and of the settings that they override. */
#define MAX_HEARTBEAT_S        600
#define MIN_CONNECT_TIMEOUT_MS 1000
#define MAX_CONNECT_TIMEOUT_MS 60000

typedef struct BrokerEndpoint
{
	bool tls;
	char *host; /* without the brackets of an IPv6 literal */
	int port;   /* 5672 or 5671 when not given */
	char *user;
	char *password; /* NULL: none in the URL */
	char *vhost;    /* "/" when the path is absent, empty, "/" or "//" */

	/* From the query; 0, NULL or false where it is silent. */
	int heartbeat_s;
	int connect_timeout_ms;
	char *tls_ca_file;
	char *tls_cert_file;
	char *tls_key_file;
	bool tls_verify;
} BrokerEndpoint;

/*
 * Parse one list.  Returns the number of endpoints (palloc'd array in
 * *endpoints), 0 for an empty or blank list, -1 with a reason in *problem (static text,
 * valid until the next call; of the URL it quotes at most a parameter's name) for one that cannot be used:
 * other scheme, no user, no host, bad port, bad %-escape, unsupported parameter, fragment, %00.
 * Never raises an error: it runs in a GUC check hook too.
 */
extern int broker_url_parse(const char *list, BrokerEndpoint **endpoints, const char **problem);

/* True if some URL of the list carries a password (also of a list that is otherwise unusable). */
extern bool broker_url_has_password(const char *list);

/* The longest heartbeat of the URLs.  `default_s` stands for one that has none, and for an empty or unusable list. */
extern int broker_url_longest_heartbeat_s(const char *list, int default_s);

/* "amqps://host:port/vhost": what status and log lines may show.  palloc'd. */
extern char *broker_endpoint_text(const BrokerEndpoint *endpoint);

#endif /* ACEMQ_BROKER_URL_H */
