/*
 * cause.c
 *		The names of the causes, and the words with which their errors begin.
 */
#include "cause.h"

#include "base/error_texts.h"

/* The AceMQ libraries begin x-acemq-error with the same words, and replay filters match them. */
#define UNUSABLE ERROR_TEXT_UNUSABLE

static const struct
{
	const char *name;
	const char *heading;
} causes[] = {
    [CAUSE_NONE] = {""},
    [CAUSE_FAILED] = {"failed"},
    [CAUSE_POSTPONED] = {"postponed"},
    [CAUSE_IN_PROGRESS] = {"in_progress"},
    [CAUSE_REJECTED] = {"rejected", "the handler rejected it"},
    [CAUSE_PARKED] = {"parked", "the handler parked it"},
    [CAUSE_UNDECODABLE] = {"undecodable", "could not be decoded"},
    [CAUSE_CRASHED] = {"crashed", UNUSABLE},
    [CAUSE_EXPIRED] = {"expired", UNUSABLE},
    [CAUSE_INVALID] = {"invalid", UNUSABLE},
    [CAUSE_UNUSABLE] = {"unusable", UNUSABLE},
    [CAUSE_ID_CONFLICT] = {"id_conflict", UNUSABLE},
    [CAUSE_DISCARDED] = {"discarded", UNUSABLE},
    [CAUSE_NOT_204] = {"not_204", UNUSABLE},
    [CAUSE_UNKNOWN_VERSION] = {"unknown_version", UNUSABLE},
    [CAUSE_DEFERRED] = {"deferred", UNUSABLE},
};

const char *
cause_name(Cause cause)
{
	return causes[cause].name;
}

Cause
cause_of_name(const char *name)
{
	for (int i = 0; name != NULL && i < (int) lengthof(causes); i++)
		if (strcmp(causes[i].name, name) == 0)
			return (Cause) i;
	return CAUSE_NONE;
}

const char *
cause_heading(Cause cause)
{
	return causes[cause].heading;
}
