/*
 * lost_session.h
 *		Whether a handler has ended its session, or an outage has.
 */
#ifndef ACEMQ_LOST_SESSION_H
#define ACEMQ_LOST_SESSION_H

#include "db/database.h"

/* What a connection has seen of its end, while a call was running. */
typedef struct LostSession
{
	bool was_warned;      /* that the whole server is going down */
	bool was_told;        /* by an error of its backend */
	TimestampTz server;   /* the start time of the postmaster */
	TimestampTz began_at; /* the round, by the server's clock */
	TimestampTz sent_at;  /* the same by ours */
	TimestampTz lost_at;
} LostSession;

typedef enum LossCause
{
	LOSS_NONE,
	LOSS_UNEXPLAINED, /* until the database answers again */
	LOSS_BY_OUTAGE,
	LOSS_BY_HANDLER
} LossCause;

/* May ask the database.  Call it again while the result is LOSS_UNEXPLAINED. */
extern LossCause lost_session_explain(const LostSession *session);

#endif /* ACEMQ_LOST_SESSION_H */
