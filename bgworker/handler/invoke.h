/*
 * invoke.h
 *		Finding and calling a consumer's function.
 */
#ifndef ACEMQ_INVOKE_H
#define ACEMQ_INVOKE_H

#include "verdict/definition.h"

#include "nodes/execnodes.h"

typedef struct Invocation
{
	Oid function;
	Oid element_type; /* of an argument that is an array */
	Oid result_type;
	ExprState *call;
} Invocation;

/*
 * Prepare the call for this transaction.  Raises an error if the consumer
 * cannot work, whatever the message: the function or role is gone or lacks a
 * privilege, or the database is read-only.
 */
extern void invoke_prepare(Invocation *invocation, const Definition *consumer);

extern NullableDatum invoke(const Invocation *invocation, Datum argument);

#endif /* ACEMQ_INVOKE_H */
