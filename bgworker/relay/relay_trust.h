/*
 * relay_trust.h
 *		Which rows need a probe channel, and how many of those may be in memory.
 */
#ifndef ACEMQ_RELAY_TRUST_H
#define ACEMQ_RELAY_TRUST_H

#include "lanes.h"

extern void trust_init(void);
/* A hash of where it goes on the wire. */
extern uint64 trust_destination(const OutboxRow *row);
extern bool trust_shares_channel(const OutboxRow *row);
extern bool trust_needs_probe(const Lane *lane, const OutboxRow *row);

/* Does its destination take one more probe?  May the row come into memory, as far as probes are concerned? */
extern bool trust_allows_probe(const OutboxRow *row);
extern bool trust_admits(const Lane *lane, const OutboxRow *row);
/* The row comes into memory, has its outcome, leaves memory. */
extern void trust_row_enters(const Lane *lane, OutboxRow *row);
extern void trust_probe_ends(OutboxRow *row);
extern void trust_row_leaves(OutboxRow *row);

/* Its destination has answered; true if that takes messages now and did not before. */
extern bool trust_note_answer(const OutboxRow *row, bool newly_proven);
extern void trust_note_closed(const OutboxRow *row);
extern void trust_note_silent(const OutboxRow *row);

/* Now and then lanes that wait for a probe channel get another chance; when next, or 0. */
extern void trust_resume_probes(void);
extern TimestampTz trust_resume_at(void);

#endif /* ACEMQ_RELAY_TRUST_H */
