/*
 * crash_counts.c
 *		acemq-relay's side of host/crash_counts.h.
 *
 * The program outlives a crash of the server, so the counts are in its memory.  A new process counts anew.
 */
#include "host/crash_counts.h"

#include "base/runtime.h"

#include "utils/hsearch.h"

typedef struct Suspect
{
	uint64 fingerprint;
	int crashes;
} Suspect;

static HTAB *suspects; /* NULL until the first crash */

/* No message has this fingerprint, and it is never counted, because the program knows the messages of a lost batch. */
uint64
crashes_batch_fingerprint(const pg_uuid_t *consumer)
{
	return 0;
}

void
crashes_open(void)
{
}

int
crashes_of(uint64 fingerprint)
{
	const Suspect *suspect = suspects != NULL ? hash_search(suspects, &fingerprint, HASH_FIND, NULL) : NULL;

	return suspect != NULL ? suspect->crashes : 0;
}

void
crashes_add(uint64 fingerprint)
{
	HASHCTL control = {.keysize = sizeof(uint64), .entrysize = sizeof(Suspect), .hcxt = TopMemoryContext};
	int earlier = crashes_of(fingerprint);
	Suspect *suspect;

	if (suspects == NULL)
		suspects = hash_create("suspects", 16, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	suspect = hash_search(suspects, &fingerprint, HASH_ENTER, NULL);
	suspect->crashes = earlier + 1;
}

void
crashes_forget(uint64 fingerprint)
{
	if (suspects != NULL)
		(void) hash_search(suspects, &fingerprint, HASH_REMOVE, NULL);
}
