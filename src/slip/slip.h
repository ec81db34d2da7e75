/*
 * slip.h
 *		A routing slip in its two wire forms: an itinerary in JSON, and a
 *		pipeline's route.  In a transaction; text is in the database encoding.
 */
#ifndef ACEMQ_SLIP_H
#define ACEMQ_SLIP_H

#include "message/received.h"

#include "nodes/pg_list.h"

typedef struct SlipStop
{
	const char *exchange;
	const char *routing_key;
	const char *name;         /* NULL: none */
	const char *completed_at; /* NULL: none */
} SlipStop;

typedef struct Slip
{
	bool is_route;
	List *stops;      /* of SlipStop, those that are done first */
	int position;     /* how many are done */
	WireBytes run_id; /* of a route; absent: a new one is written */
} Slip;

/* Returns why the message's slip is malformed, or NULL.  A message without a slip gives no stops. */
[[nodiscard]] extern const char *slip_read(const Received *message, const char *pipeline, Slip *slip);

/* The slip for a comma-separated list of step names.  Returns a problem, or NULL. */
[[nodiscard]] extern const char *slip_from_route(const char *route, const char *pipeline, Slip *slip);

/* Choose the route form.  Returns why that cannot express the slip, or NULL. */
[[nodiscard]] extern const char *slip_convert_to_route(Slip *slip, const char *pipeline);

/* Put the slip into the headers, in place of any other. */
extern void slip_write(const Slip *slip, WireProperties *properties);

#endif /* ACEMQ_SLIP_H */
