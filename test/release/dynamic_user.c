/*
 * dynamic_user.c
 *		A stand-in for nss-systemd while a unit acemq-relay with DynamicUser=yes runs.
 */
#include <grp.h>
#include <nss.h>
#include <pwd.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#define DYNAMIC_ID 61234

static char relay[] = "acemq-relay";

static bool
is_dynamic(const char *name)
{
	return strcmp(name, relay) == 0 && getenv("SYSTEMD_NSS_DYNAMIC_BYPASS") == NULL;
}

enum nss_status
_nss_dynamic_getpwnam_r(const char *name, struct passwd *user, char *buffer, size_t size, int *error)
{
	*user = (struct passwd){relay, "*", DYNAMIC_ID, DYNAMIC_ID, "Dynamic User", "/", "/usr/sbin/nologin"};
	return is_dynamic(name) ? NSS_STATUS_SUCCESS : NSS_STATUS_NOTFOUND;
}

enum nss_status
_nss_dynamic_getgrnam_r(const char *name, struct group *group, char *buffer, size_t size, int *error)
{
	static char *no_members[] = {NULL};

	*group = (struct group){relay, "*", DYNAMIC_ID, no_members};
	return is_dynamic(name) ? NSS_STATUS_SUCCESS : NSS_STATUS_NOTFOUND;
}
