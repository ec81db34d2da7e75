/*
 * metrics.h
 *		What the files that fill acemq.metrics share.
 */
#ifndef ACEMQ_METRICS_H
#define ACEMQ_METRICS_H

#include "shared/shmem.h"

#include "nodes/execnodes.h"

typedef struct Label
{
	const char *name;
	const char *value;
} Label;

extern void put_labelled(ReturnSetInfo *out, const char *name, const Label *labels, int count, double value);

/* Consumers, requests, replays, pipelines, sagas and topology. */
extern void metrics_put_receiving(ReturnSetInfo *out, AcemqSlot *slot);

#endif /* ACEMQ_METRICS_H */
