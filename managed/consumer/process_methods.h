/*
 * process_methods.h
 *		What each kind of process implements.
 */
#ifndef ACEMQ_PROCESS_METHODS_H
#define ACEMQ_PROCESS_METHODS_H

#include "host/handler_process.h"

/* Each is what host/handler_process.h describes as process_*().  `self` is what start() has returned. */
typedef struct ProcessMethods
{
	void *(*start)(int position);
	void (*dismiss)(void *self);
	bool (*has_ended)(void *self);
	void (*free)(void *self);
	int (*idle_timeout_ms)(const void *self);
	int (*load)(const void *self);
	bool (*has_begun)(const void *self);
	int (*blocker)(void *self);
	int (*unsent)(const void *self);
	bool (*has_room)(const void *self, int max_load, Size max_bytes);
	void (*assign)(void *self, Delivery *delivery);
	void (*send)(void *self, int wake_every);
	void (*recall)(void *self);
	Delivery *(*reclaim)(void *self);
	const JobResult *(*take_result)(void *self, Delivery **delivery);
} ProcessMethods;

#endif /* ACEMQ_PROCESS_METHODS_H */
