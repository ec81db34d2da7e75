/*
 * settings.h
 *		The settings that both hosts have, as variables.
 *
 * src/config/guc.c sets them in the extension, and managed/main.c in acemq-relay.
 */
#ifndef ACEMQ_SETTINGS_H
#define ACEMQ_SETTINGS_H

#include "base/acemq.h"

typedef enum AcemqTlsVerify
{
	ACEMQ_TLS_VERIFY_FULL,
	ACEMQ_TLS_VERIFY_CA,
	ACEMQ_TLS_VERIFY_NONE
} AcemqTlsVerify;

extern char *acemq_url;
extern char *acemq_password_file;
extern char *acemq_tls_ca_file;
extern char *acemq_tls_cert_file;
extern char *acemq_tls_key_file;
extern int acemq_tls_verify;      /* AcemqTlsVerify */
extern int acemq_io_timeout;      /* ms */
extern int acemq_connect_timeout; /* ms */
extern int acemq_heartbeat;       /* s */
extern int acemq_max_in_flight;
extern int acemq_max_in_flight_bytes; /* kB */
extern int acemq_confirm_timeout;     /* ms */
extern int acemq_max_body_size;       /* kB */
extern int acemq_max_payload_size;    /* kB */
extern char *acemq_traceparent;
extern char *acemq_tracestate;
extern bool acemq_relay;
extern bool acemq_scheduler;
extern int acemq_max_handlers;

#endif /* ACEMQ_SETTINGS_H */
