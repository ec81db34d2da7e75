/*
 * fuzz_inequivalent.c
 *		The broker's reason for refusing a declaration: what is read from it stands in it.
 */
#include "input.h"

#include "wire/inequivalent.h"

void
fuzz_one(Input *input)
{
	const char *text = input_text(input, ACEMQ_ERROR_TEXT);
	WireField current;

	if (!inequivalent_argument(text, &current))
		return;
	MUST(strstr(text, current.name) != NULL && strlen(current.name) == current.name_len);
	MUST(current.kind != WIRE_STRING || strstr(text, current.value.string.data) != NULL);
	MUST(current.kind != WIRE_VOID || strcmp(text + strlen(text) - strlen("is none"), "is none") == 0);
}
