/*
 * assertion.c
 *		What a failed Assert() calls, if the server's headers enable assertions.
 */
#include "runtime.h"

#include "base/compat.h"

void
compat_exceptional_condition(conditionName, fileName, lineNumber)
{
	log_line("assertion \"%s\" failed in %s, line %d", conditionName, fileName, lineNumber);
	abort();
}
