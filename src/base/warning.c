/*
 * warning.c
 *		Raises a warning, and notes it for acemq.deploy_strict if a deploy is open.
 */
#include "warning.h"

#include "postgres.h"

#include "utils/guc.h"

void
warn_caller(int sqlstate, const char *message, const char *detail, const char *hint)
{
	const char *noted = GetConfigOption("acemq_deploy.warnings", true, false);

	ereport(WARNING,
	        (errcode(sqlstate), errmsg("%s", message), detail ? errdetail("%s", detail) : 0, errhint("%s", hint)));
	if (noted != NULL && noted[0] != '\0')
		(void) set_config_option("acemq_deploy.warnings", psprintf("%s\n- %s.  %s", noted, message, hint), PGC_USERSET,
		                         PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
}
