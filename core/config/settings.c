/*
 * settings.c
 *		The defaults of the settings that both hosts have.
 */
#include "settings.h"

char *acemq_url = "";
char *acemq_password_file = "";
char *acemq_tls_ca_file = "";
char *acemq_tls_cert_file = "";
char *acemq_tls_key_file = "";
int acemq_tls_verify = ACEMQ_TLS_VERIFY_FULL;
int acemq_io_timeout = 5000;
int acemq_connect_timeout = 5000;
int acemq_heartbeat = 10;
int acemq_max_in_flight = 1000;
int acemq_max_in_flight_bytes = 8192;
int acemq_confirm_timeout = 30000;
int acemq_max_body_size = 15360;
int acemq_max_payload_size = 128 * 1024;
char *acemq_traceparent = "";
char *acemq_tracestate = "";
bool acemq_relay = true;
bool acemq_scheduler = true;
int acemq_max_handlers = 4;
