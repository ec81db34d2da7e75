/*
 * span_buffer.c
 *		Finished spans on their way from any process to the exporter.
 *
 * The buffer holds the body of the next export request, without its closing
 * brackets.  The exporter copies all of it at once, so the lock is never held
 * during network I/O.  A span that does not fit is dropped.
 */
#include "span_buffer.h"

#include "base/server_text.h"
#include "base/text.h"
#include "config/guc.h"
#include "shmem/shmem.h"

#include "access/xact.h"
#include "access/xlog.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "storage/ipc.h"
#include "storage/shmem.h"
#include "utils/json.h"
#include "utils/timestamp.h"

#define TRANCHE_NAME "acemq spans"

/* About 6,000 spans.  The pages take no memory until they are used. */
#define CAPACITY (4 * 1024 * 1024)

/* From this size on, the exporter does not wait for its timer. */
#define WAKE_SIZE (CAPACITY / 16)

#define REQUEST_BEGIN "{\"resourceSpans\":["
#define RESOURCE_END  "]}]}"
#define REQUEST_END   "]}"

typedef struct SpanBuffer
{
	LWLock *lock; /* guards everything */
	Latch *exporter_latch;
	SpanStats stats;
	int taken;                            /* spans that the exporter has not settled */
	int count;                            /* spans in data */
	char service[ACEMQ_MAX_SHORTSTR + 1]; /* of the last one */
	int used;
	char data[CAPACITY];
} SpanBuffer;

static SpanBuffer *buffer = NULL;

static shmem_request_hook_type previous_request_hook = NULL;
static shmem_startup_hook_type previous_startup_hook = NULL;

static void
request_memory(void)
{
	if (previous_request_hook)
		previous_request_hook();
	RequestAddinShmemSpace(sizeof(SpanBuffer));
	RequestNamedLWLockTranche(TRANCHE_NAME, 1);
}

static void
make_memory(void)
{
	bool found;

	if (previous_startup_hook)
		previous_startup_hook();
	LWLockAcquire(AddinShmemInitLock, LW_EXCLUSIVE);
	buffer = ShmemInitStruct(TRANCHE_NAME, sizeof(SpanBuffer), &found);
	if (!found)
	{
		memset(buffer, 0, offsetof(SpanBuffer, data));
		buffer->lock = &GetNamedLWLockTranche(TRANCHE_NAME)->lock;
	}
	LWLockRelease(AddinShmemInitLock);
}

void
span_buffer_init(void)
{
	previous_request_hook = shmem_request_hook;
	shmem_request_hook = request_memory;
	previous_startup_hook = shmem_startup_hook;
	shmem_startup_hook = make_memory;
}

bool
spans_are_exported(void)
{
	return acemq_otlp_endpoint[0] != '\0' && buffer != NULL && !RecoveryInProgress();
}

/* Call it with the lock held. */
static void
count_dropped(int64 count)
{
	if (count == 0)
		return;
	buffer->stats.dropped += count;
	buffer->stats.dropped_at = GetCurrentTimestamp();
}

/* What precedes the next span.  Databases can have their own service names, and each is an OTLP resource. */
static const char *
separator(const char *service)
{
	StringInfoData json;

	if (buffer->count > 0 && strcmp(service, buffer->service) == 0)
		return ",";
	initStringInfo(&json);
	appendStringInfoString(&json, buffer->count == 0 ? REQUEST_BEGIN : RESOURCE_END ",");
	appendStringInfoString(&json,
	                       "{\"resource\":{\"attributes\":[{\"key\":\"service.name\",\"value\":{\"stringValue\":");
	escape_json(&json, service);
	appendStringInfoString(&json, "}}]},\"scopeSpans\":[{\"scope\":{\"name\":\"org.acemq.amqp\","
	                              "\"version\":\"" ACEMQ_VERSION "\"},\"spans\":[");
	return json.data;
}

static void
append(const char *data, int len)
{
	memcpy(buffer->data + buffer->used, data, len);
	buffer->used += len;
}

/* A configuration file is usually in UTF-8, but ALTER DATABASE stores the database's encoding. */
static const char *
service_name(void)
{
	static char given[sizeof(buffer->service)];
	static char converted[sizeof(buffer->service)];
	const char *name = acemq_otlp_service_name[0] != '\0' ? acemq_otlp_service_name : ACEMQ_EXTENSION;
	MemoryContext caller = CurrentMemoryContext;
	bool needs_transaction = !IsTransactionOrTransactionBlock();

	if (pg_verify_mbstr(PG_UTF8, name, (int) strlen(name), true))
		return name;
	if (strncmp(name, given, sizeof(given) - 1) == 0)
		return converted;
	if (needs_transaction)
		StartTransactionCommand();
	strlcpy(converted, server_text_to_utf8(name), sizeof(converted));
	strlcpy(given, name, sizeof(given));
	if (needs_transaction)
		CommitTransactionCommand();
	MemoryContextSwitchTo(caller);
	return converted;
}

void
span_buffer_add(const char *span, int len)
{
	const char *name = service_name();
	char service[sizeof(buffer->service)];
	const char *before;
	int before_len;
	Latch *wake = NULL;

	text_clean(service, sizeof(service), name, strlen(name));
	LWLockAcquire(buffer->lock, LW_EXCLUSIVE);
	before = separator(service);
	before_len = (int) strlen(before);
	if (before_len + len > CAPACITY - buffer->used)
		count_dropped(1);
	else
	{
		if (buffer->used < WAKE_SIZE && buffer->used + before_len + len >= WAKE_SIZE)
			wake = buffer->exporter_latch;
		append(before, before_len);
		append(span, len);
		strlcpy(buffer->service, service, sizeof(buffer->service));
		buffer->count++;
	}
	LWLockRelease(buffer->lock);
	if (wake != NULL)
		SetLatch(wake);
}

SpanStats
span_buffer_stats(void)
{
	SpanStats stats;

	LWLockAcquire(buffer->lock, LW_SHARED);
	stats = buffer->stats;
	LWLockRelease(buffer->lock);
	return stats;
}

/* Waiting spans stay for the next exporter, unless there is to be none. */
static void
detach(int code, Datum arg)
{
	LWLockAcquire(buffer->lock, LW_EXCLUSIVE);
	count_dropped(buffer->taken);
	buffer->taken = 0;
	if (!spans_are_exported())
	{
		count_dropped(buffer->count);
		buffer->count = buffer->used = 0;
		buffer->stats.dropped_at = 0;
		buffer->stats.error[0] = '\0';
	}
	buffer->stats.exporter_pid = 0;
	buffer->exporter_latch = NULL;
	LWLockRelease(buffer->lock);
	acemq_nudge_launcher();
}

bool
span_buffer_attach(void)
{
	bool vacant;

	LWLockAcquire(buffer->lock, LW_EXCLUSIVE);
	vacant = buffer->stats.exporter_pid == 0;
	if (vacant)
	{
		on_shmem_exit(detach, (Datum) 0);
		buffer->stats.exporter_pid = MyProcPid;
		buffer->exporter_latch = MyLatch;
	}
	LWLockRelease(buffer->lock);
	return vacant;
}

bool
span_buffer_take(StringInfo request)
{
	bool any;

	resetStringInfo(request);
	LWLockAcquire(buffer->lock, LW_EXCLUSIVE);
	appendBinaryStringInfo(request, buffer->data, buffer->used);
	any = buffer->count > 0;
	buffer->taken = buffer->count;
	buffer->count = buffer->used = 0;
	LWLockRelease(buffer->lock);
	appendStringInfoString(request, RESOURCE_END REQUEST_END);
	return any;
}

void
span_buffer_settle(int64 lost)
{
	LWLockAcquire(buffer->lock, LW_EXCLUSIVE);
	lost = Min(lost, buffer->taken);
	count_dropped(lost);
	buffer->stats.exported += buffer->taken - lost;
	buffer->taken = 0;
	LWLockRelease(buffer->lock);
}

void
span_buffer_set_error(const char *error)
{
	LWLockAcquire(buffer->lock, LW_EXCLUSIVE);
	text_clean(buffer->stats.error, sizeof(buffer->stats.error), error, strlen(error));
	LWLockRelease(buffer->lock);
}
