/*
 * backend_link.c
 *		The broker connection of a backend.
 *
 * It is made by the first call that needs it and kept for the next.  An idle
 * backend cannot send heartbeats, so the connection has none, and every wait
 * has a deadline instead.
 */
#include "backend_link.h"

#include <sys/socket.h>
#include <sys/stat.h>

#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/ipc.h"
#include "storage/latch.h"
#include "utils/acl.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "base/server_text.h"
#include "base/uuid.h"
#include "config/guc.h"
#include "fence/identity.h"

/* An older connection is replaced: a firewall may have dropped it silently. */
#define MAX_AGE_MS 60000

/* An attempt to connect gets this long, however near the caller's deadline is. */
#define MIN_CONNECT_MS 1000

/* A blocked connection is watched no longer than this: its broker may have vanished. */
#define MAX_BLOCKED_MS 300000

#define WAIT_SLICE_MS 1000

#define REPLY_QUEUE_PREFIX "acemq-reply-"

struct BackendLink
{
	MemoryContext context; /* of this struct and the connection; deleting it closes the socket */
	BrokerConn *conn;
	char *settings; /* current_settings() when it was made */
	TimestampTz expires_at;
	char reply_queue[sizeof(REPLY_QUEUE_PREFIX) + UUID_TEXT_LEN]; /* "": none yet */
	BackendLink *publisher;                                       /* see backend_link_publisher(); NULL between calls */
};

/* The connection between calls.  A call takes it out, so a nested call makes its own. */
static BackendLink *idle_link = NULL;

/* See give_up(). */
static BackendLink *blocked_link = NULL;

/* The position in acemq.url to try first. */
static int next_endpoint = 0;

/* The time until a deadline, at most `limit_ms`. */
static int
ms_until(TimestampTz deadline, int limit_ms)
{
	TimestampTz now = GetCurrentTimestamp();

	return (int) TimestampDifferenceMilliseconds(now, Min(deadline, TimestampTzPlusMilliseconds(now, limit_ms)));
}

/* A detail that may name hosts, files or the broker user is for the log and for those who may read the settings. */
static int
errdetail_confidential(const char *reason)
{
	if (has_privs_of_role(GetSessionUserId(), ROLE_PG_READ_ALL_SETTINGS) &&
	    has_privs_of_role(GetUserId(), ROLE_PG_READ_ALL_SETTINGS))
		return errdetail("%s", server_text(reason));
	(void) errdetail_log("%s", server_text(reason));
	return errdetail("The reason is in the server log.");
}

int
errdetail_broker(int code, const char *reason)
{
	return code == BROKER_REPLY_ACCESS_REFUSED || code == BROKER_REPLY_FORCED ? errdetail_confidential(reason)
	                                                                          : errdetail("%s", server_text(reason));
}

void
backend_link_fail(BackendLink *link)
{
	/* A cancel ends a blocked call by closing the socket: report the cancel. */
	CHECK_FOR_INTERRUPTS();
	next_endpoint++;
	if (broker_is_lost(link->conn))
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE), errmsg("connection to the broker was lost"),
		                errdetail_broker(broker_lost_code(link->conn), broker_lost_reason(link->conn)),
		                errhint("What was sent may have arrived. The next call connects again.")));
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE), errmsg("broker did not answer in time"),
	                broker_is_blocked(link->conn)
	                    ? errdetail("It has blocked the connection: it is short of memory or disk space.")
	                    : 0,
	                errhint("What was sent may still arrive. Check the broker's health.")));
}

/* ---- connecting ---- */

/* A restored copy must not take or send the messages of its original. */
static void
check_not_fenced(void)
{
	if (identity_read().fenced)
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_NO_RELAY), errmsg("cannot use the broker from a fenced database"),
		                errdetail("This database is a copy of another one."),
		                errhint("If it has replaced the original, call acemq.relay_resume().")));
}

/* Close the connection by the protocol, so that the broker logs no warning. */
static void
disconnect_at_exit(int code, Datum arg)
{
	if (idle_link != NULL)
		broker_disconnect(idle_link->conn, true);
	idle_link = NULL;
}

/* One attempt to connect; NULL with *error filled if it fails. */
static BrokerConn *
connect_endpoint(MemoryContext context, const BrokerEndpoint *endpoint, TimestampTz deadline, BrokerError *error)
{
	LinkLogin *login = palloc(sizeof(LinkLogin));
	BrokerConn *volatile conn = NULL;

	if (!link_login_begin(login, endpoint, psprintf("acemq backend %d, database %u", MyProcPid, MyDatabaseId), error))
		return NULL;
	login->options.heartbeat_s = 0;
	login->options.connect_timeout_ms = Max(ms_until(deadline, login->options.connect_timeout_ms), MIN_CONNECT_MS);
	PG_TRY();
	{
		conn = broker_connect(context, &login->endpoint, &login->options, error);
	}
	PG_FINALLY();
	{
		link_login_end(login, conn == NULL ? error : NULL);
	}
	PG_END_TRY();
	return conn;
}

/* Includes when the password file was written: the broker keeps a connection whose token has expired, and refuses all work. */
static char *
current_settings(void)
{
	struct stat file;

	if (acemq_password_file == NULL || stat(acemq_password_file, &file) != 0)
		return link_settings();
	return psprintf("%s|%lld.%ld", link_settings(), (long long) file.st_mtim.tv_sec, file.st_mtim.tv_nsec);
}

/* Try each URL once.  Returns NULL, or why none has worked. */
static const char *
connect_link(BackendLink *link, TimestampTz deadline)
{
	BrokerEndpoint *endpoints;
	BrokerError error = {0};
	const char *problem = NULL;
	int count = broker_url_parse(acemq_url != NULL ? acemq_url : "", &endpoints, &problem);

	if (count == 0)
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE), errmsg("acemq.url is not set in this session"),
		                errhint("Set acemq.url. After ALTER DATABASE ... SET, start a new session.")));
	if (!link_settings_agree(endpoints, count, &error))
		return pstrdup(error.text);
	for (int i = 0; i < count && link->conn == NULL; i++)
	{
		/* Advanced first, so that the call after a cancel does not wait for the same node again. */
		int position = next_endpoint++ % count;

		link->conn = connect_endpoint(link->context, &endpoints[position], deadline, &error);
		if (link->conn != NULL)
			next_endpoint = position;
	}
	if (link->conn == NULL)
		return count < 0 ? problem : pstrdup(error.text);
	link->expires_at = after_ms(MAX_AGE_MS);
	link->settings = MemoryContextStrdup(link->context, current_settings());
	return NULL;
}

/* Discard what has arrived since the last call.  False if the connection cannot serve another. */
static bool
is_reusable(BackendLink *link, const char *settings)
{
	BrokerEvent event;

	if (strcmp(settings, link->settings) != 0 || GetCurrentTimestamp() >= link->expires_at)
		return false;
	broker_pump(link->conn);
	while (broker_next_event(link->conn, &event))
	{
		if (event.kind == BROKER_EVENT_DELIVERY)
			broker_delivery_free(link->conn, event.delivery);
		else if (event.kind != BROKER_EVENT_CONFIRMED)
			return false;
	}
	return !broker_is_lost(link->conn) && !broker_is_blocked(link->conn);
}

/* The link forgets the connection first, because a cancel can raise an error after it has been freed. */
static void
disconnect(BackendLink *link)
{
	BrokerConn *conn = link->conn;

	link->conn = NULL;
	broker_disconnect(conn, true);
}

static void
ensure_connected(BackendLink *link, TimestampTz deadline)
{
	const char *problem;

	if (link->conn != NULL && !is_reusable(link, current_settings()))
	{
		disconnect(link);
		pfree(link->settings);
		*link = (BackendLink){.context = link->context};
	}
	if (link->conn == NULL && (problem = connect_link(link, deadline)) != NULL)
		ereport(ERROR,
		        (errcode(ERRCODE_ACEMQ_BROKER_UNAVAILABLE), errmsg("could not connect to the broker"),
		         errdetail_confidential(problem), errhint("acemq.doctor() checks the broker and the settings.")));
}

static BackendLink *
create_link(void)
{
	MemoryContext context = AllocSetContextCreate(TopMemoryContext, "acemq backend link", ALLOCSET_SMALL_SIZES);
	BackendLink *link = MemoryContextAllocZero(context, sizeof(BackendLink));

	link->context = context;
	return link;
}

/* The idle link, or a new one without a connection. */
static BackendLink *
take_link(void)
{
	static bool initialized = false;
	BackendLink *link = idle_link;

	if (!initialized)
	{
		broker_backend_init();
		before_shmem_exit(disconnect_at_exit, 0);
		initialized = true;
	}
	idle_link = NULL;
	return link != NULL ? link : create_link();
}

/*
 * During an alarm the broker does not read a connection that has published, so it
 * does not notice a close, and each call would leave another one behind.  So close
 * only our half of it: the broker closes the other when the alarm ends.
 */
static void
give_up(BackendLink *link)
{
	if (blocked_link == NULL && link->conn != NULL && broker_is_blocked(link->conn) && !broker_is_lost(link->conn) &&
	    shutdown(broker_socket(link->conn), SHUT_WR) == 0)
	{
		link->expires_at = after_ms(MAX_BLOCKED_MS);
		blocked_link = link;
	}
	else
		MemoryContextDelete(link->context);
}

/* Discard the socket's input.  True unless the broker has closed it. */
static bool
is_still_open(pgsocket socket)
{
	char ignored[8192];
	ssize_t len;

	do
		len = recv(socket, ignored, sizeof(ignored), MSG_DONTWAIT);
	while (len > 0);
	return len < 0 && (errno == EAGAIN || errno == EINTR);
}

/* Wait once for input or for `more_events` of the socket.  False: the deadline had passed. */
static bool
sleep_on_socket(BackendLink *link, int more_events, TimestampTz deadline)
{
	int timeout_ms = ms_until(deadline, WAIT_SLICE_MS);

	if (timeout_ms == 0)
		return false;
	(void) WaitLatchOrSocket(MyLatch,
	                         WL_LATCH_SET | WL_SOCKET_READABLE | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH | more_events,
	                         broker_socket(link->conn), timeout_ms, PG_WAIT_EXTENSION);
	ResetLatch(MyLatch);
	CHECK_FOR_INTERRUPTS();
	return true;
}

bool
backend_link_await_unblocked(TimestampTz deadline)
{
	if (blocked_link == NULL)
		return true;
	while (is_still_open(broker_socket(blocked_link->conn)) && GetCurrentTimestamp() < blocked_link->expires_at &&
	       strcmp(blocked_link->settings, current_settings()) == 0)
		if (!sleep_on_socket(blocked_link, 0, deadline))
			return false;
	MemoryContextDelete(blocked_link->context);
	blocked_link = NULL;
	return true;
}

static void
close_publisher(BackendLink *link)
{
	BackendLink *publisher = link->publisher;

	if (publisher == NULL)
		return;
	if (publisher->conn != NULL && !broker_is_blocked(publisher->conn))
		disconnect(publisher);
	give_up(publisher);
	link->publisher = NULL;
}

void
backend_link_run(BackendLinkWork work, void *arg, TimestampTz deadline)
{
	MemoryContext caller = CurrentMemoryContext;
	BackendLink *volatile link;

	check_not_fenced();
	link = take_link();
	PG_TRY();
	{
		ensure_connected(link, deadline);
		work(link, arg);
		close_publisher(link);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(caller);
		if (link->publisher != NULL)
			give_up(link->publisher);
		give_up(link);
		PG_RE_THROW();
	}
	PG_END_TRY();

	if (idle_link != NULL)
		MemoryContextDelete(idle_link->context);
	idle_link = link;
}

/* ---- using the connection ---- */

BackendLink *
backend_link_publisher(BackendLink *link)
{
	if (link->publisher == NULL)
	{
		link->publisher = create_link();
		(void) connect_link(link->publisher, DT_NOEND);
	}
	return link->publisher->conn != NULL ? link->publisher : link;
}

BrokerConn *
backend_link_conn(BackendLink *link)
{
	return link->conn;
}

void
backend_link_open_channel(BackendLink *link, int channel)
{
	if (!broker_open_channel(link->conn, channel) || !broker_channel_is_open(link->conn, channel))
		backend_link_fail(link);
}

/* Sleep once, and queue the events that have come. */
static bool
wait_for_socket(BackendLink *link, int more_events, TimestampTz deadline)
{
	if (broker_is_lost(link->conn))
		backend_link_fail(link);
	if (!sleep_on_socket(link, more_events, deadline))
		return false;
	broker_pump(link->conn);
	return true;
}

bool
backend_link_wait(BackendLink *link, TimestampTz deadline)
{
	return wait_for_socket(link, 0, deadline);
}

bool
backend_link_pending(BackendLink *link, BrokerRequest result)
{
	if (result == BROKER_DONE || result == BROKER_DENIED)
		return false;
	if (result != BROKER_PENDING || !backend_link_wait(link, broker_request_deadline(link->conn)))
		backend_link_fail(link);
	return true;
}

BrokerPublish
backend_link_publish(BackendLink *link, int channel, const BrokerMessage *message, uint64 token, TimestampTz deadline,
                     BrokerError *error)
{
	for (;;)
	{
		BrokerPublish result = broker_publish(link->conn, channel, message, token, error);
		bool socket_full = result == BROKER_WOULD_BLOCK && !broker_is_blocked(link->conn);

		if (result == BROKER_LOST)
			backend_link_fail(link);
		if (result == BROKER_SENT || result == BROKER_REFUSED || !broker_channel_is_open(link->conn, channel))
			return result;
		broker_uncork(link->conn);
		if (!wait_for_socket(link, socket_full ? WL_SOCKET_WRITEABLE : 0, deadline))
			return result;
	}
}

/*
 * An exclusive queue, which ends with the connection.  Not direct reply-to:
 * RabbitMQ up to 4.1 returns a mandatory reply to that, and the Java and .NET
 * responders would then repeat their work.
 */
const char *
backend_link_reply_queue(BackendLink *link)
{
	BrokerConsumer consumer = {
	    .queue = link->reply_queue, .tag = "replies", .max_body = BROKER_MAX_BODY, .no_ack = true, .encoded = true};
	BrokerDenial denial;
	BrokerRequest result;

	if (link->reply_queue[0] != '\0')
		return link->reply_queue;
	uuid_v4(stpcpy(link->reply_queue, REPLY_QUEUE_PREFIX));
	backend_link_open_channel(link, CHANNEL_REQUEST);
	do
		result = broker_declare_exclusive_queue(link->conn, CHANNEL_REQUEST, link->reply_queue, &denial);
	while (backend_link_pending(link, result));
	if (result == BROKER_DONE)
		result = broker_consume(link->conn, CHANNEL_REQUEST, &consumer, &denial);

	if (result == BROKER_DENIED)
		ereport(ERROR,
		        (errcode(ERRCODE_ACEMQ_DECLARATION_REFUSED), errmsg("could not create a reply queue"),
		         errdetail_broker(denial.code, denial.text),
		         errhint("The broker user needs the configure and read permissions on \"%s.*\".", REPLY_QUEUE_PREFIX)));
	if (result != BROKER_DONE)
		backend_link_fail(link);
	return link->reply_queue;
}
