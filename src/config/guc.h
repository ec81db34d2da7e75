/*
 * guc.h
 *		The settings, as variables.  Units are in the names where they are not
 *		obvious; guc.c has the ranges and the words.
 *
 * May depend on: settings.h.
 */
#ifndef ACEMQ_GUC_H
#define ACEMQ_GUC_H

#include "config/settings.h"

extern char *acemq_key_file;
extern int acemq_poll_interval; /* ms */
extern int acemq_max_attempts;
extern int acemq_retry_delay;           /* ms */
extern int acemq_retry_delay_max;       /* ms */
extern int acemq_outbox_retention;      /* s */
extern int acemq_saga_retention;        /* s; -1 keeps all, as for the next two */
extern int acemq_dead_letter_retention; /* s */
extern int acemq_repair_retention;      /* s */
extern int acemq_claim_check_retention; /* s */
extern int acemq_max_headers_size;      /* kB */
extern int acemq_idempotency_lease;     /* ms */
extern int acemq_idempotency_retention; /* s */
extern int acemq_claim_check_threshold; /* bytes; -1: off */
extern int acemq_queue_read_limit;      /* messages; 0: none */
extern char *acemq_claim_check_directory;
extern char *acemq_claim_check_fetch;
extern char *acemq_origin;
extern char *acemq_owner;
extern char *acemq_otlp_endpoint;
extern char *acemq_otlp_service_name;
extern char *acemq_otlp_headers_file;
extern int acemq_max_databases;
#ifdef ACEMQ_KILL_POINTS
extern char *acemq_kill_point;
#endif

/* Defines the settings that work without preloading; with `preloading` also the PGC_POSTMASTER ones. */
extern void acemq_guc_init(bool preloading);

/* acemq.origin, or acemq@<host>.  Static storage, UTF-8 or ASCII, at most 255 bytes. */
extern const char *acemq_origin_text(void);

#endif /* ACEMQ_GUC_H */
