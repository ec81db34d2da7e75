/*
 * key_file.h
 *		The keys in acemq.key_file.
 */
#ifndef ACEMQ_KEY_FILE_H
#define ACEMQ_KEY_FILE_H

#include "base/acemq.h"

typedef struct Key
{
	const char *ring; /* UTF-8, like the id */
	const char *id;
	int length; /* 16, 24 or 32 */
	uint8 bytes[32];
} Key;

/* The keys are in the order of the file, and are wiped when the function returns or raises an error. */
typedef Datum (*KeyUser)(const Key *keys, int count, void *argument);

/* Read the file, and return what `use` returns.  Raises AQ011 if the file cannot be used. */
extern Datum key_file_use(KeyUser use, void *argument);

#endif /* ACEMQ_KEY_FILE_H */
