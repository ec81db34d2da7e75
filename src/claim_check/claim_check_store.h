/*
 * claim_check_store.h
 *		The table of payloads that are checked in, accessed as its owner.
 *
 * Payloads never change, so there is no version of one to be consistent with:
 * reading and deleting look at what is committed now, at every isolation level,
 * and at what this transaction has done.
 */
#ifndef ACEMQ_CLAIM_CHECK_STORE_H
#define ACEMQ_CLAIM_CHECK_STORE_H

#include "base/acemq.h"
#include "config/guc.h"

/* `payload` is a bytea in whatever form; `key` is new. */
extern void claim_check_store_put(const char *key, Datum payload);

/* Palloc'd; NULL if the table has none under that key.  See also claim_check_shared.h. */
extern bytea *claim_check_store_get(text *key);

/* Whether there was one. */
extern bool claim_check_store_delete(text *key);

/* A body of that size is checked in, unless it has a frame already. */
static inline bool
claim_check_reached(Size size)
{
	return acemq_claim_check_threshold >= 0 && size >= (Size) acemq_claim_check_threshold;
}

/*
 * Whether this body, as it would go on the wire, is checked in.  Not where the
 * application has called claim_check_encode() itself: the receiver takes off
 * one frame.
 */
extern bool claim_check_offloads(const bytea *body);

/* A checked frame with a new key, UUID_TEXT_LEN bytes and a zero in `key`.  Nothing is stored. */
extern bytea *claim_check_offload_frame(char *key);

#endif /* ACEMQ_CLAIM_CHECK_STORE_H */
