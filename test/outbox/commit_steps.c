/*
 * commit_steps.c
 *		Holds a backend at each step of its commit or prepare, for test_commit_order.py.
 *
 * At a step it connects to a Unix socket of the test, and goes on when the test closes that
 * connection.  The callback that was registered last runs first, so a session calls
 * hold_at_steps() before and after its first add, and is held on both sides of acemq's callback.
 */
#include "postgres.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "access/xact.h"
#include "fmgr.h"
#include "utils/builtins.h"

PG_MODULE_MAGIC;

static struct sockaddr_un test_address = {.sun_family = AF_UNIX};

static void
hold(XactEvent event, void *arg)
{
	int link = socket(AF_UNIX, SOCK_STREAM, 0);
	char byte;

	if (connect(link, (struct sockaddr *) &test_address, sizeof(test_address)) == 0)
		while (read(link, &byte, 1) < 0 && errno == EINTR)
			;
	close(link);
}

PG_FUNCTION_INFO_V1(hold_at_steps);

Datum
hold_at_steps(PG_FUNCTION_ARGS)
{
	text_to_cstring_buffer(PG_GETARG_TEXT_PP(0), test_address.sun_path, sizeof(test_address.sun_path));
	RegisterXactCallback(hold, NULL);
	PG_RETURN_VOID();
}
