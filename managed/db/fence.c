/*
 * fence.c
 *		acemq-relay's side of fence_state.h.  The database decides, and this remembers its answer.
 */
#include "fence.h"

static FenceState noted = FENCE_UNKNOWN;

void
fence_note(FenceState state)
{
	noted = state;
}

FenceState
fence_state(void)
{
	return noted;
}

bool
fence_may_run(void)
{
	return noted == FENCE_OPEN;
}
