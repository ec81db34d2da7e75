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

#include "host/consumer_store.h"
#include "message/copy.h"

#include "utils/memutils.h"

#define MEMORY_BUDGET ((Size) 16 * 1024 * 1024)

static MemoryContext context = NULL;
static Size memory_used = 0;
static uint64 latest_number = 0;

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
	const WireBytes parts[] = {
	    message->exchange, message->routing_key, message->properties, {message->body, (int) message->body_len}};
	Size size = (Size) parts[0].len + parts[1].len + parts[2].len + parts[3].len;
	bool spill = may_spill && memory_used + size > MEMORY_BUDGET;
	Delivery *delivery;
	char *end;

	if (context == NULL)
		context = AllocSetContextCreate(TopMemoryContext, "acemq deliveries", ALLOCSET_DEFAULT_SIZES);
	delivery = MemoryContextAlloc(context, sizeof(Delivery) + (spill ? 0 : size));
	*delivery = (Delivery){.job = *job, .returns = -1, .size = size, .file = -1, .tag = message->tag};
	delivery->job.redelivered = message->redelivered;
	delivery->job.exchange_len = message->exchange.len;
	delivery->job.routing_key_len = message->routing_key.len;
	delivery->job.properties_len = message->properties.len;
	delivery->job.body_len = message->body_len;
	if (message->redelivered)
		read_redelivery(delivery, message);

	if (spill)
	{
		delivery->file = consumer_store_spill(parts, lengthof(parts), error);
		return delivery;
	}
	delivery->content = end = (char *) (delivery + 1);
	for (int i = 0; i < lengthof(parts); end += parts[i++].len)
		if (parts[i].len > 0)
			memcpy(end, parts[i].data, parts[i].len);
	memory_used += size;
	return delivery;
}

void
delivery_free(Delivery *delivery)
{
	delivery_unload(delivery);
	if (delivery->file >= 0)
		consumer_store_drop_spilled(delivery->file);
	else if (delivery->content != NULL)
		memory_used -= delivery->size;
	pfree(delivery);
}

void
delivery_number(Delivery *delivery)
{
	delivery->number = ++latest_number;
}

uint64
delivery_latest_number(void)
{
	return latest_number;
}

const char *
delivery_load(Delivery *delivery)
{
	if (delivery->content == NULL)
	{
		delivery->content = MemoryContextAlloc(context, delivery->size);
		consumer_store_read_spilled(delivery->file, delivery->content, (int) delivery->size);
	}
	return delivery->content;
}

void
delivery_unload(Delivery *delivery)
{
	if (delivery->file < 0 || delivery->content == NULL)
		return;
	pfree(delivery->content);
	delivery->content = NULL;
}
