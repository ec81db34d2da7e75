/*
 * slip_step.h
 *		What a consumer in mode "step" does around its handler, in the handler's transaction.
 */
#ifndef ACEMQ_SLIP_STEP_H
#define ACEMQ_SLIP_STEP_H

#include "message/received.h"

typedef struct SlipStep SlipStep;

/*
 * Before the handler.  NULL, with the reason in *problem, if the message must
 * be rejected.  `pipeline` and `slip_form` may be NULL.  Text is in the database encoding.
 */
extern SlipStep *slip_step_read(const Received *message, const char *queue, const char *pipeline, const char *slip_form,
                                const char **problem);

/*
 * If the message is a hop that this step could not deliver, replayed from its
 * dead-letter queue, send it again.  The handler has done its work already.
 */
extern bool slip_step_resend(SlipStep *step);

/* How the run of a pipeline has ended. */
typedef struct RunEnd
{
	const char *outcome; /* NULL if it goes on, or the consumer has no pipeline */
	const char *pipeline;
	const char *step;
	int64 age_us;
} RunEnd;

/* After the handler: add the next hop to the outbox.  An absent body ends the run. */
extern RunEnd slip_step_forward(SlipStep *step, WireBytes body, const char *content_type);

#endif /* ACEMQ_SLIP_STEP_H */
