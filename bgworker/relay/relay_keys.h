/*
 * relay_keys.h
 *		Ordering keys that wait without a lane of their own.
 */
#ifndef ACEMQ_RELAY_KEYS_H
#define ACEMQ_RELAY_KEYS_H

#include "lanes.h"

extern void keys_reset(void);
/* The row stays in the table without a lane, and is found again.  `rescan`: it is being found again now. */
extern bool keys_row_stays(Lane *lane, const OutboxRow *row, bool rescan);
/* There are such rows. */
extern bool keys_wait(void);
/* They may be taken now. */
extern void keys_try_again(void);
/* So may those that have waited for a hold. */
extern void keys_note_new_holds(void);

/* Reading them again: whether to, from which id, and how far that has come. */
extern bool keys_want_scan(void);
extern int64 keys_scan_from(void);
extern void keys_scanned(int64 next);

#endif /* ACEMQ_RELAY_KEYS_H */
