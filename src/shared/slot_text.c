/*
 * slot_text.c
 *		The texts of a slot, in the encoding of this database.
 *
 * May depend on: shmem.h, server_text.h.
 */
#include "slot_text.h"

#include "base/server_text.h"

#include "mb/pg_wchar.h"

/* Masked in any other encoding, whatever converts: a client's own encoding may not have it, and status is for all. */
static char *
to_server(const char *text)
{
	char *copy = pstrdup(text);

	if (GetDatabaseEncoding() != PG_UTF8)
		server_text_mask(copy);
	return copy;
}

SlotTexts
slot_texts(AcemqSlot *slot)
{
	SlotTexts texts;

	LWLockAcquire(&slot->texts.text_lock, LW_SHARED);
	texts.broker = to_server(slot->texts.broker);
	texts.last_error = texts.row_error = to_server(slot->texts.last_error);
	texts.last_error_at = texts.row_error_at = slot->texts.last_error_at;
	texts.connection_error = to_server(slot->texts.connection_error);
	texts.connection_error_at = slot->texts.connection_error_at;
	texts.held_by = to_server(slot->texts.held_by);
	texts.scheduler_problem = to_server(slot->texts.scheduler_problem);
	LWLockRelease(&slot->texts.text_lock);

	if (texts.connection_error_at > texts.last_error_at)
	{
		texts.last_error = texts.connection_error;
		texts.last_error_at = texts.connection_error_at;
	}
	return texts;
}
