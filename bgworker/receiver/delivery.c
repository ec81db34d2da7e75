/*
 * delivery.c
 *		Keeps the content of deliveries, within a bounded amount of memory.
 *
 * The broker limits deliveries by number only.  Content beyond the budget goes
 * to temporary files: requeueing it would break the order and count towards the
 * queue's delivery limit, and not reading the socket would let one slow
 * consumer hold up the others.
 */
#include "delivery.h"

#include "message/copy.h"

#include "storage/shm_mq.h"
#include "utils/memutils.h"
#include "utils/wait_event.h"

#define MEMORY_BUDGET ((Size) 16 * 1024 * 1024)

static MemoryContext context = NULL;
static Size memory_used = 0;

/* Put a part of the content in its place, in memory or in the file. */
static void
store_part(Delivery *delivery, Size offset, const shm_mq_iovec *part)
{
	if (part->len == 0)
		return;
	if (delivery->content != NULL)
		memcpy(delivery->content + offset, part->data, part->len);
	else if (FileWrite(delivery->file, unconstify(char *, part->data), (int) part->len, (off_t) offset,
	                   WAIT_EVENT_BUFFILE_WRITE) != (int) part->len)
		ereport(ERROR,
		        (errcode_for_file_access(), errmsg("could not write to file \"%s\": %m", FilePathName(delivery->file)),
		         errhint("Free disk space, or lower the prefetch of consumers that get large messages.")));
}

/* The same for all parts. */
static void
store(Delivery *delivery, const shm_mq_iovec *parts, int nparts)
{
	for (int i = 0; i < nparts; i++)
	{
		store_part(delivery, delivery->size, &parts[i]);
		delivery->size += parts[i].len;
	}
}

/* Store them in a new file.  An error leaves nothing to clean up but that file, and must not end the worker. */
static void
store_in_file(Delivery *delivery, const shm_mq_iovec *parts, int nparts, const char **error)
{
	MemoryContext caller = CurrentMemoryContext;

	PG_TRY();
	{
		delivery->file = OpenTemporaryFile(true);
		store(delivery, parts, nparts);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(caller);
		*error = CopyErrorData()->message;
		FlushErrorState();
	}
	PG_END_TRY();
}

/* Note what redelivery.c needs to know.  On a first delivery, a count can only be left over from another queue. */
static void
read_redelivery(Delivery *delivery, const BrokerDelivery *message)
{
	WireProperties properties;
	WireField count;

	(void) properties_read(message->properties.data, message->properties.len, &properties);
	delivery->irreplaceable = !copy_is_complete(&properties, message->properties.len);
	delivery->returns = 0;
	if (properties_find_header(&properties, "x-delivery-count", &count) && count.kind == WIRE_INT64)
		delivery->returns = (int) Min(Max(count.value.integer, 0), PG_INT32_MAX);
}

Delivery *
delivery_create(const JobHeader *job, const BrokerDelivery *message, bool may_spill, const char **error)
{
	const shm_mq_iovec parts[] = {{message->exchange, strlen(message->exchange) + 1},
	                              {message->routing_key, strlen(message->routing_key) + 1},
	                              {message->properties.data, message->properties.len},
	                              {message->body, message->body_len}};
	Size size = parts[0].len + parts[1].len + parts[2].len + parts[3].len;
	bool spill = may_spill && memory_used + size > MEMORY_BUDGET;
	Delivery *delivery;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "acemq deliveries", ALLOCSET_DEFAULT_SIZES);
	delivery = MemoryContextAlloc(context, sizeof(Delivery) + (spill ? 0 : size));
	*delivery = (Delivery){.job = *job, .returns = -1, .file = -1, .tag = message->tag};
	delivery->job.redelivered = message->redelivered;
	delivery->job.properties_len = message->properties.len;
	delivery->job.body_len = message->body_len;
	if (message->redelivered)
		read_redelivery(delivery, message);

	if (spill)
		store_in_file(delivery, parts, lengthof(parts), error);
	else
	{
		delivery->content = (char *) (delivery + 1);
		memory_used += size;
		store(delivery, parts, lengthof(parts));
	}
	return delivery;
}

void
delivery_free(Delivery *delivery)
{
	delivery_unload(delivery);
	if (delivery->file >= 0)
		FileClose(delivery->file);
	else
		memory_used -= delivery->size;
	pfree(delivery);
}

const char *
delivery_load(Delivery *delivery)
{
	int size = (int) delivery->size;
	char *content = delivery->content;

	if (content != NULL)
		return content;
	content = MemoryContextAlloc(context, size);
	if (FileRead(delivery->file, content, size, 0, WAIT_EVENT_BUFFILE_READ) != size)
		ereport(ERROR,
		        (errcode_for_file_access(), errmsg("could not read file \"%s\": %m", FilePathName(delivery->file)),
		         errhint("The broker will deliver the message again.")));
	delivery->content = content;
	return content;
}

void
delivery_unload(Delivery *delivery)
{
	if (delivery->file < 0 || delivery->content == NULL)
		return;
	pfree(delivery->content);
	delivery->content = NULL;
}
