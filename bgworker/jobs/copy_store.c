/*
 * copy_store.c
 *		Adds a consumer's copies and replies to the outbox, or to the table of dead letters, inside the server.
 */
#include "host/copy_store.h"

#include "config/guc.h"
#include "dead_letter.h"
#include "outbox/outbox_insert.h"
#include "wire/header_json.h"

#include "utils/timestamp.h"

/* The queue that the default exchange is to route it to. */
static const char *
destination(const Copy *copy)
{
	if (copy->kind == COPY_REPLY)
		return header_bytes_to_text(copy->message->reply_to.data, copy->message->reply_to.len);
	if (copy->kind == COPY_RETRY)
		return copy->queue;
	return psprintf("%s.%s", copy->queue, copy->kind == COPY_PARKED ? "parked" : "dlq");
}

/* A reply is not mandatory: the requester may be gone, and some brokers return a direct reply that they have delivered. */
void
copy_store_add(const Copy *copy)
{
	if ((copy->kind == COPY_DEAD_LETTER || copy->kind == COPY_PARKED) && dead_letter_add(copy))
		return;
	outbox_record_encoded(&(EncodedMessage){
	    .exchange = "",
	    .routing_key = destination(copy),
	    .message_id = copy->id.data != NULL ? header_bytes_to_text(copy->id.data, copy->id.len) : NULL,
	    .properties = copy->properties.data,
	    .properties_len = copy->properties.len,
	    .body = copy->body.data,
	    .body_len = copy->body.len,
	    .not_before = copy->delay_us > 0 ? GetCurrentTimestamp() + copy->delay_us : 0,
	    .not_mandatory = copy->kind == COPY_REPLY,
	    .facts = copy->retry_facts,
	});
}

const char *
copy_store_origin(void)
{
	return acemq_origin_text();
}
