/*
 * conn.c
 *		A connection to the broker: login, life, loss, and what can be asked of it.
 *
 * The handle of the client library and its socket belong to a memory context:
 * whatever path deletes the context closes the socket.
 *
 * May depend on: conn_internal.h, message.h, core/base/text.h.
 */
#include "conn_internal.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/text.h"
#include "message.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/latch.h"
#include "utils/memutils.h"

/* How long a goodbye may take. */
#define GOODBYE_MS 1000

/* Those of this process that have logged in. */
static BrokerConn *connections = NULL;

void
broker_process_init(void)
{
	guard_init();
	rabbit_leave_openssl_alone();
}

void
broker_backend_init(void)
{
	broker_process_init();
	guard_watch_interrupts();
}

void
broker_kick(void)
{
	guard_kick();
}

bool
broker_fail(BrokerError *error, BrokerFailure kind, const char *format, ...)
{
	char text[ACEMQ_ERROR_TEXT];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	error->kind = kind;
	text_clean(error->text, sizeof(error->text), text, strlen(text));
	return false;
}

/* ---- login ---- */

static amqp_table_entry_t
text_entry(const char *name, const char *value)
{
	amqp_table_entry_t entry;

	entry.key = amqp_cstring_bytes(name);
	entry.value.kind = AMQP_FIELD_KIND_UTF8;
	entry.value.value.bytes = amqp_cstring_bytes(value);
	return entry;
}

static amqp_table_entry_t
capability(const char *name)
{
	amqp_table_entry_t entry;

	entry.key = amqp_cstring_bytes(name);
	entry.value.kind = AMQP_FIELD_KIND_BOOLEAN;
	entry.value.value.boolean = 1;
	return entry;
}

/* The library merges these with its own. */
static amqp_rpc_reply_t
send_login(BrokerConn *conn, const BrokerEndpoint *endpoint, const BrokerOptions *options)
{
	amqp_table_entry_t capabilities[] = {
	    capability("connection.blocked"), capability("consumer_cancel_notify"),       capability("publisher_confirms"),
	    capability("basic.nack"),         capability("authentication_failure_close"),
	};
	amqp_table_entry_t properties[] = {
	    text_entry("product", "AceMQ for PostgreSQL"),
	    text_entry("version", ACEMQ_VERSION),
	    text_entry("connection_name", options->connection_name != NULL ? options->connection_name : "acemq"),
	    {.key = amqp_cstring_bytes("capabilities"), .value.kind = AMQP_FIELD_KIND_TABLE},
	};
	amqp_table_t table = {lengthof(properties), properties};

	properties[lengthof(properties) - 1].value.value.table.num_entries = lengthof(capabilities);
	properties[lengthof(properties) - 1].value.value.table.entries = capabilities;

	/* No password but a certificate: that is what the broker is to know us by. */
	if (endpoint->password == NULL && endpoint->tls && options->tls_cert_file != NULL &&
	    options->tls_cert_file[0] != '\0')
		return amqp_login_with_properties(conn->rabbit, endpoint->vhost, RABBIT_CHANNEL_MAX, RABBIT_FRAME_MAX,
		                                  options->heartbeat_s, &table, AMQP_SASL_METHOD_EXTERNAL, endpoint->user);
	return amqp_login_with_properties(conn->rabbit, endpoint->vhost, RABBIT_CHANNEL_MAX, RABBIT_FRAME_MAX,
	                                  options->heartbeat_s, &table, AMQP_SASL_METHOD_PLAIN, endpoint->user,
	                                  endpoint->password != NULL ? endpoint->password : "");
}

/* The broker said no and why. */
static bool
refused_by_broker(const BrokerEndpoint *endpoint, const amqp_method_t *method, BrokerError *error)
{
	const amqp_connection_close_t *close = method->decoded;
	char words[ACEMQ_MAX_SHORTSTR + 1];
	bool is_login;

	if (method->id != AMQP_CONNECTION_CLOSE_METHOD)
		return broker_fail(error, BROKER_UNREACHABLE, "could not log in to %s: unexpected answer",
		                   broker_endpoint_text(endpoint));
	text_reason(words, sizeof(words), close->reply_text.bytes, close->reply_text.len);
	is_login = close->reply_code == BROKER_REPLY_ACCESS_REFUSED || close->reply_code == BROKER_REPLY_NOT_ALLOWED;
	return broker_fail(error, is_login ? BROKER_LOGIN_REFUSED : BROKER_UNREACHABLE, "could not log in to %s: %d %s",
	                   broker_endpoint_text(endpoint), (int) close->reply_code, words);
}

static void
describe_server(BrokerConn *conn, const BrokerEndpoint *endpoint)
{
	const amqp_table_t *table = amqp_get_server_properties(conn->rabbit);
	char product[64] = "unknown broker";
	char version[32] = "";
	char cluster[256];

	snprintf(cluster, sizeof(cluster), "%s:%d", endpoint->host, endpoint->port);
	for (int i = 0; i < table->num_entries; i++)
	{
		const amqp_table_entry_t *entry = &table->entries[i];
		amqp_bytes_t value = entry->value.value.bytes;

		if (entry->value.kind != AMQP_FIELD_KIND_UTF8)
			continue;
		if (entry->key.len == 7 && memcmp(entry->key.bytes, "product", 7) == 0)
			text_clean(product, sizeof(product), value.bytes, value.len);
		else if (entry->key.len == 7 && memcmp(entry->key.bytes, "version", 7) == 0)
			text_clean(version, sizeof(version), value.bytes, value.len);
		else if (entry->key.len == 12 && memcmp(entry->key.bytes, "cluster_name", 12) == 0)
			text_clean(cluster, sizeof(cluster), value.bytes, value.len);
	}
	snprintf(conn->vhost_identity, sizeof(conn->vhost_identity), "%s/%s", cluster, endpoint->vhost);
	snprintf(conn->server_text, sizeof(conn->server_text), "%s%s%s", product, version[0] != '\0' ? " " : "", version);
}

/* A broker would close the connection at the first channel too many, in the middle of work, again and again. */
static bool
has_channels_enough(BrokerConn *conn, const BrokerEndpoint *endpoint, BrokerError *error)
{
	int channels = amqp_get_channel_max(conn->rabbit);

	if (channels == 0 || channels >= BROKER_MAX_CHANNEL)
		return true;
	return broker_fail(error, BROKER_MISCONFIGURED,
	                   "%s allows a connection no more than %d of the %d channels it needs (channel_max)",
	                   broker_endpoint_text(endpoint), channels, BROKER_MAX_CHANNEL);
}

static void
set_timeouts(BrokerConn *conn, const BrokerOptions *options)
{
	struct timeval handshake = {options->connect_timeout_ms / 1000, (options->connect_timeout_ms % 1000) * 1000};
	struct timeval rpc = {options->io_timeout_ms / 1000, (options->io_timeout_ms % 1000) * 1000};

	(void) amqp_set_handshake_timeout(conn->rabbit, &handshake);
	(void) amqp_set_rpc_timeout(conn->rabbit, &rpc);
}

static bool
broker_login(BrokerConn *conn, const BrokerEndpoint *endpoint, const BrokerOptions *options, BrokerError *error)
{
	amqp_rpc_reply_t reply;
	GuardOutcome outcome;
	char what[ACEMQ_ERROR_TEXT];
	char text[ACEMQ_ERROR_TEXT];

	set_timeouts(conn, options);
	guard_begin(broker_socket(conn), options->connect_timeout_ms);
	reply = send_login(conn, endpoint, options);
	outcome = guard_end();

	if (outcome == GUARD_QUIET && reply.reply_type == AMQP_RESPONSE_NORMAL)
	{
		describe_server(conn, endpoint);
		return has_channels_enough(conn, endpoint, error);
	}
	if (outcome == GUARD_QUIET && reply.reply_type == AMQP_RESPONSE_SERVER_EXCEPTION)
		return refused_by_broker(endpoint, &reply.reply, error);
	if (outcome == GUARD_QUIET && reply.library_error == AMQP_STATUS_BROKER_UNSUPPORTED_SASL_METHOD)
		return broker_fail(error, BROKER_LOGIN_REFUSED,
		                   "could not log in to %s: the broker does not offer this way of logging in",
		                   broker_endpoint_text(endpoint));

	snprintf(what, sizeof(what), "log in to %s", broker_endpoint_text(endpoint));
	conn_describe_failure(text, sizeof(text), reply.library_error, outcome, what, options->connect_timeout_ms);
	return broker_fail(error, BROKER_UNREACHABLE, "%s", text);
}

/* ---- life ---- */

static void
leave_the_others(BrokerConn *conn)
{
	BrokerConn **place = &connections;

	while (*place != NULL && *place != conn)
		place = &(*place)->next;
	if (*place != NULL)
		*place = conn->next;
}

static void
release_handle(void *arg)
{
	BrokerConn *conn = arg;

	leave_the_others(conn);
	transport_release(conn);
	if (conn->rabbit != NULL)
		(void) amqp_destroy_connection(conn->rabbit);
	conn->rabbit = NULL;
	if (conn->fd_counted)
		ReleaseExternalFD();
	conn->fd_counted = false;
}

static BrokerConn *
make_conn(MemoryContext parent, const BrokerOptions *options)
{
	MemoryContext context = AllocSetContextCreate(parent, "acemq broker connection", ALLOCSET_DEFAULT_SIZES);
	BrokerConn *conn = MemoryContextAllocZero(context, sizeof(BrokerConn));

	conn->context = context;
	conn->io_timeout_ms = options->io_timeout_ms;
	conn->on_delete.func = release_handle;
	conn->on_delete.arg = conn;
	MemoryContextRegisterResetCallback(context, &conn->on_delete);
	conn->buffer = MemoryContextAlloc(context, MESSAGE_START_MAX);
	conn->scratch = AllocSetContextCreate(context, "acemq broker publish", ALLOCSET_DEFAULT_SIZES);
	events_init(&conn->events, context);
	return conn;
}

static bool
establish(BrokerConn *conn, const BrokerEndpoint *endpoint, const BrokerOptions *options, BrokerError *error)
{
	if (!AcquireExternalFD())
		return broker_fail(error, BROKER_UNREACHABLE, "this process may not open another file: %s", strerror(errno));
	conn->fd_counted = true;

	conn->rabbit = amqp_new_connection();
	if (conn->rabbit == NULL)
		return broker_fail(error, BROKER_UNREACHABLE, "out of memory");

	if (!(endpoint->tls ? broker_dial_tls : broker_dial_tcp)(conn, endpoint, options, error))
		return false;
	CHECK_FOR_INTERRUPTS();
	if (!broker_login(conn, endpoint, options, error))
		return false;
	conn->max_channel = amqp_get_channel_max(conn->rabbit);
	if (conn->max_channel <= 0 || conn->max_channel > RABBIT_CHANNEL_MAX)
		conn->max_channel = RABBIT_CHANNEL_MAX;
	transport_start(conn);
	return true;
}

BrokerConn *
broker_connect(MemoryContext parent, const BrokerEndpoint *endpoint, const BrokerOptions *options, BrokerError *error)
{
	BrokerConn *conn = make_conn(parent, options);
	MemoryContext caller = MemoryContextSwitchTo(conn->context);
	bool ok = establish(conn, endpoint, options, error);

	MemoryContextSwitchTo(caller);
	if (!ok)
	{
		MemoryContextDelete(conn->context);
		CHECK_FOR_INTERRUPTS();
		return NULL;
	}
	conn->next = connections;
	connections = conn;
	CHECK_FOR_INTERRUPTS();
	return conn;
}

/* Whatever still arrives on them is ignored. */
static void
forget_channels(BrokerConn *conn)
{
	for (int i = 1; i <= conn->last_channel; i++)
	{
		if (conn->channels[i] != NULL)
			conn->channels[i]->open = conn->channels[i]->wanted = false;
	}
}

void
broker_disconnect(BrokerConn *conn, bool politely)
{
	/* A broker that has blocked us does not read, so it would not hear the goodbye either. */
	if (politely && !conn->lost && !conn->blocked && !conn->mid_message)
	{
		amqp_connection_close_t method = {.reply_code = AMQP_REPLY_SUCCESS};
		const Rpc rpc = {AMQP_CONNECTION_CLOSE_METHOD, &method, AMQP_CONNECTION_CLOSE_OK_METHOD, "disconnect"};
		BrokerDenial denial;

		forget_channels(conn);
		conn->io_timeout_ms = GOODBYE_MS;
		(void) rpc_ask(conn, 0, &rpc, &denial);
	}
	MemoryContextDelete(conn->context);
	CHECK_FOR_INTERRUPTS();
}

void
conn_pump_others(BrokerConn *conn)
{
	for (BrokerConn *other = connections; other != NULL; other = other->next)
	{
		if (other == conn || other->mid_frame)
			continue;
		pump_frames(other);
		/* No socket will announce them again: the main loop must not sleep before it has taken them. */
		if (other->events.count > 0 || other->question.answered)
			SetLatch(MyLatch);
	}
}

void
broker_keep_alive(void)
{
	conn_pump_others(NULL);
}

/* ---- loss ---- */

void
conn_lost(BrokerConn *conn, const char *format, ...)
{
	char text[ACEMQ_ERROR_TEXT];
	va_list args;

	if (conn->lost)
		return;
	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	text_clean(conn->lost_reason, sizeof(conn->lost_reason), text, strlen(text));
	conn->lost = true;
	forget_channels(conn);
	events_push(&conn->events, BROKER_EVENT_LOST, 0, conn->lost_reason)->code = conn->lost_code;
}

/* What the broker said counts, not whether it still hears the answer. */
void
conn_closed_by_broker(BrokerConn *conn, const amqp_connection_close_t *method)
{
	amqp_connection_close_ok_t answer = {0};
	char frame[METHOD_FRAME_MAX];
	char words[ACEMQ_MAX_SHORTSTR + 1];

	text_reason(words, sizeof(words), method->reply_text.bytes, method->reply_text.len);
	conn->lost_code = method->reply_code;
	conn_lost(conn, "the broker closed the connection: %d %s", conn->lost_code, words);

	if (!conn->mid_frame)
		(void) transport_try_send(conn, frame, frame_encode_method(frame, 0, AMQP_CONNECTION_CLOSE_OK_METHOD, &answer));
}

void
conn_describe_failure(char *text, Size size, int status, GuardOutcome outcome, const char *what, int timeout_ms)
{
	const char *reason = amqp_error_string2(status);

	/* These two say only where to look. */
	if (status == AMQP_STATUS_SOCKET_ERROR && errno != 0)
		reason = strerror(errno);
	else if (status == AMQP_STATUS_SSL_ERROR && broker_tls_reason()[0] != '\0')
		reason = broker_tls_reason();

	if (outcome == GUARD_KICKED)
		snprintf(text, size, "could not %s: the process is being terminated", what);
	else if (outcome == GUARD_TIMED_OUT || status == AMQP_STATUS_TIMEOUT)
		snprintf(text, size, "could not %s: no progress within %d ms", what, timeout_ms);
	else
		snprintf(text, size, "could not %s: %s", what, reason);
}

bool
conn_check(BrokerConn *conn, int status, GuardOutcome outcome, const char *what)
{
	char text[ACEMQ_ERROR_TEXT];

	if (status >= 0 && outcome == GUARD_QUIET)
		return true;
	conn_describe_failure(text, sizeof(text), status, outcome, what, conn->io_timeout_ms);
	conn_lost(conn, "%s", text);
	return false;
}

/* ---- sending ---- */

/*
 * A broker that closes the connection stops listening soon after it has said
 * so.  Whoever is just sending then hears of a reset, while the broker's words
 * have arrived and not been read.
 */
void
conn_send_failed(BrokerConn *conn, int status, const char *what)
{
	char text[ACEMQ_ERROR_TEXT];

	conn_describe_failure(text, sizeof(text), status, GUARD_QUIET, what, conn->io_timeout_ms);
	conn->hanging_up = true;
	pump_frames(conn);
	conn_lost(conn, "%s", text);
}

bool
conn_may_send(BrokerConn *conn)
{
	if (conn->mid_message)
		conn_lost(conn, "sending a message was interrupted");
	return !conn->lost;
}

bool
conn_send_method(BrokerConn *conn, int channel, amqp_method_number_t id, void *method, const char *what)
{
	char frame[METHOD_FRAME_MAX];
	Size len = frame_encode_method(frame, channel, id, method);
	bool sent = len > 0 ? transport_send(conn, frame, len, what)
	                    : conn_check(conn, AMQP_STATUS_BAD_AMQP_DATA, GUARD_QUIET, what);

	CHECK_FOR_INTERRUPTS();
	return sent;
}

static void
set_cork(BrokerConn *conn, int on)
{
	pgsocket socket = broker_socket(conn);

	/* Only a matter of speed: no harm if it fails. */
	if (socket != PGINVALID_SOCKET)
		(void) setsockopt(socket, IPPROTO_TCP, TCP_CORK, &on, sizeof(on));
	conn->corked = on;
}

void
broker_cork(BrokerConn *conn)
{
	if (!conn->corked && !conn->lost)
		set_cork(conn, 1);
}

void
broker_uncork(BrokerConn *conn)
{
	if (conn->corked)
		set_cork(conn, 0);
}

/* ---- questions ---- */

pgsocket
broker_socket(BrokerConn *conn)
{
	return amqp_get_sockfd(conn->rabbit);
}

uint64
broker_bytes_sent(BrokerConn *conn)
{
	return conn->bytes_sent;
}

uint64
broker_bytes_taken(BrokerConn *conn)
{
	int waiting;

	if (broker_socket(conn) == PGINVALID_SOCKET || ioctl(broker_socket(conn), SIOCOUTQ, &waiting) != 0)
		return conn->bytes_sent;
	return conn->bytes_sent - Min(conn->bytes_sent, (uint64) waiting);
}

bool
broker_is_lost(BrokerConn *conn)
{
	return conn->lost;
}

int
broker_lost_code(BrokerConn *conn)
{
	return conn->lost_code;
}

/* An operator's order is none of it, and a connection that just breaks says nothing about a message. */
bool
broker_blames_us(int lost_code)
{
	return lost_code >= 400 && lost_code != AMQP_CONNECTION_FORCED;
}

const char *
broker_lost_reason(BrokerConn *conn)
{
	return conn->lost_reason;
}

bool
broker_is_blocked(BrokerConn *conn)
{
	return conn->blocked;
}

const char *
broker_blocked_reason(BrokerConn *conn)
{
	return conn->blocked_reason;
}

const char *
broker_server_text(BrokerConn *conn)
{
	return conn->server_text;
}

const char *
broker_vhost_identity(BrokerConn *conn)
{
	return conn->vhost_identity;
}

bool
broker_next_event(BrokerConn *conn, BrokerEvent *event)
{
	return events_next(&conn->events, event);
}
