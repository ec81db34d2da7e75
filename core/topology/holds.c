/*
 * holds.c
 *		Decide whether a message has to wait for something on its route.
 *
 * sql/common/topology/routes.sql says when it has to, and works out the routes.  They are
 * kept here, so that the relays need no query for a message, and the scheduler,
 * which has no access to the database, can ask too.
 */
#include "holds.h"

#include "wire/ladder.h"

#include "lib/stringinfo.h"
#include "utils/memutils.h"

typedef struct Entry
{
	Hold hold;
	bool awaited;
	struct Entry *next;
} Entry;

static struct
{
	MemoryContext context;
	Entry *first;
	Entry **end;
	const char *version;
	uint64 generation;
	const Hold *last_found;
	StringInfoData awaited; /* revisions, each after a comma; it outlasts the list */
} holds = {.version = ""};

/* ---- the list ---- */

void
holds_clear(void)
{
	if (holds.context == NULL)
	{
		MemoryContext caller = MemoryContextSwitchTo(TopMemoryContext);

		holds.context = AllocSetContextCreate(TopMemoryContext, "acemq holds", ALLOCSET_SMALL_SIZES);
		initStringInfo(&holds.awaited);
		MemoryContextSwitchTo(caller);
	}
	MemoryContextReset(holds.context);
	holds.first = NULL;
	holds.end = &holds.first;
	holds.version = "incomplete";
	holds.last_found = NULL;
	holds.generation++;
}

void
holds_add(const Hold *hold)
{
	MemoryContext caller = MemoryContextSwitchTo(holds.context);
	Entry *entry = palloc0(sizeof(Entry));

	entry->hold = *hold;
	entry->hold.revision = pstrdup(hold->revision);
	entry->hold.name = pstrdup(hold->name);
	entry->hold.exchange = hold->exchange != NULL ? pstrdup(hold->exchange) : NULL;
	entry->hold.pattern = pstrdup(hold->pattern);
	*holds.end = entry;
	holds.end = &entry->next;
	MemoryContextSwitchTo(caller);
}

void
holds_set_version(const char *version)
{
	holds.version = MemoryContextStrdup(holds.context, version);
}

const char *
holds_version(void)
{
	return holds.version;
}

uint64
holds_generation(void)
{
	return holds.generation;
}

bool
holds_exist(void)
{
	return holds.first != NULL;
}

/* The list is in the order of `since`. */
bool
holds_have_unavailable(void)
{
	return holds.first != NULL && holds.first->hold.since == DT_NOBEGIN;
}

bool
holds_have_repeats(void)
{
	for (const Entry *entry = holds.first; entry != NULL; entry = entry->next)
		if (entry->hold.since != DT_NOBEGIN)
			return true;
	return false;
}

/* ---- a message ---- */

/* NULL after the last one. */
static const char *
next_word(const char *word)
{
	const char *dot = strchr(word, '.');

	return dot != NULL ? dot + 1 : NULL;
}

static bool
is_same_word(const char *a, const char *b)
{
	size_t length = strcspn(a, ".");

	return length == strcspn(b, ".") && memcmp(a, b, length) == 0;
}

/* An empty text has no words.  After a mismatch, the last "#" takes one more word of the key. */
static bool
topic_matches(const char *pattern, const char *key)
{
	const char *after_hash = NULL;
	const char *hash_ends_at = NULL;

	pattern = pattern[0] != '\0' ? pattern : NULL;
	key = key[0] != '\0' ? key : NULL;
	while (pattern != NULL || key != NULL)
	{
		if (pattern != NULL && is_same_word(pattern, "#"))
		{
			pattern = after_hash = next_word(pattern);
			hash_ends_at = key;
		}
		else if (pattern != NULL && key != NULL && (is_same_word(pattern, "*") || is_same_word(pattern, key)))
		{
			pattern = next_word(pattern);
			key = next_word(key);
		}
		else if (hash_ends_at != NULL)
		{
			pattern = after_hash;
			key = hash_ends_at = next_word(hash_ends_at);
		}
		else
			return false;
	}
	return true;
}

static bool
is_on_route(const Hold *hold, const char *exchange, const char *routing_key)
{
	if (hold->exchange == NULL)
		return exchange[0] != '\0' && strcmp(exchange, LADDER_EXCHANGE) != 0;
	if (strcmp(hold->exchange, exchange) != 0)
		return false;
	if (routing_key == NULL)
		return true;
	return hold->is_topic ? topic_matches(hold->pattern, routing_key) : strcmp(hold->pattern, routing_key) == 0;
}

const Hold *
holds_find(const char *exchange, const char *routing_key, TimestampTz due_at)
{
	const Hold *found = NULL;

	for (Entry *entry = holds.first; entry != NULL && entry->hold.since <= due_at; entry = entry->next)
	{
		if (!is_on_route(&entry->hold, exchange, routing_key))
			continue;
		if (found == NULL)
			found = holds.last_found = &entry->hold;
		if (entry->hold.since != DT_NOBEGIN && !entry->awaited)
			appendStringInfo(&holds.awaited, ",%s", entry->hold.revision);
		entry->awaited = true;
	}
	return found;
}

/* A header's name follows its length.  The same bytes elsewhere only make the message wait for more. */
bool
holds_properties_add_keys(WireBytes properties)
{
	return properties.len > 0 && (memmem(properties.data, properties.len, "\002CC", 3) != NULL ||
	                              memmem(properties.data, properties.len, "\003BCC", 4) != NULL);
}

char *
holds_obstacle(void)
{
	if (holds.last_found == NULL)
		return NULL;
	if (holds.last_found->since == DT_NOBEGIN)
		return psprintf("messages are held until %s is available", holds.last_found->name);
	return psprintf("messages wait until %s has been declared again", holds.last_found->name);
}

/* ---- for the applier ---- */

bool
holds_are_awaited(void)
{
	return holds.awaited.len > 0;
}

char *
holds_awaited(void)
{
	return psprintf("{%s}", holds_are_awaited() ? holds.awaited.data + 1 : "");
}

void
holds_forget_awaited(void)
{
	if (holds_are_awaited())
		resetStringInfo(&holds.awaited);
}
