/*
 * link_options.h
 *		What the settings say of a connection to the broker.
 *
 * May depend on: src/amqp/broker.h.
 */
#ifndef ACEMQ_LINK_OPTIONS_H
#define ACEMQ_LINK_OPTIONS_H

#include "amqp/broker.h"

/* Everything a new connection would be made differently for, as one string; a password may be in it. */
extern char *link_settings(void);

extern void link_fill_options(BrokerOptions *options, const char *connection_name);

/* A token of OAuth 2 has a few thousand. */
#define LINK_MAX_PASSWORD 16384

/* First line of acemq.password_file.  One that others can read is refused, as libpq refuses such a .pgpass. */
extern bool link_read_password(char *buffer, Size size, BrokerError *error);

#endif /* ACEMQ_LINK_OPTIONS_H */
