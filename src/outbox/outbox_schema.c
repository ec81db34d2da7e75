/*
 * outbox_schema.c
 *		Which added messages have a JSON schema, and what that adds to them.
 *
 * The plain SQL install has this rule in acemq._schema_admit().
 */
#include "outbox_schema.h"

#include "db/our_table.h"
#include "registry/oldest_reader.h"
#include "registry/validator.h"
#include "wire/envelope.h"
#include "wire/label.h"
#include "wire/ladder.h"

#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"

static WireBytes
bytes_of(const struct varlena *value)
{
	return (WireBytes){VARDATA_ANY(value), VARSIZE_ANY_EXHDR(value)};
}

/* The default type of the ladder says nothing about the payload. */
static const char *
subject_of(const OutboxMessage *message)
{
	const char *type = message->type != NULL ? text_to_cstring(message->type) : NULL;

	if (type != NULL && !(message->on_ladder && strcmp(type, LADDER_TYPE) == 0))
		return type;
	return VARSIZE_ANY_EXHDR(message->routing_key) > 0 ? text_to_cstring(message->routing_key) : ACEMQ_DEFAULT_TYPE;
}

static bool
is_reply(const OutboxMessage *message)
{
	return message->headers != NULL && getKeyJsonValueFromContainer(&message->headers->root, HEADER_IS_REPLY,
	                                                                strlen(HEADER_IS_REPLY), NULL) != NULL;
}

/* Applications go on adding messages between the installation of this library and the update of the extension. */
static bool
is_updated(void)
{
	return our_table_exists("reply_queue");
}

static void
check_payload(const OutboxMessage *message, const char *subject)
{
	Oid types[] = {TEXTOID, INT4OID, BYTEAOID, BOOLOID};
	NullableDatum args[] = {{0}, {Int32GetDatum(message->version)}, {PointerGetDatum(message->body)}, {false}};
	Refusal refusal;

	if (validator_accepts(subject, message->version, bytes_of(message->body), NULL))
		return;
	args[0].value = CStringGetTextDatum(subject);
	refusal = is_updated() ? validator_ask("_sent_refusal", 3, types, args)
	                       : validator_ask("_schema_refusal", 4, types, args);
	if (refusal.message != NULL)
		ereport(ERROR, (errcode(refusal.sqlerrcode), errmsg("%s", refusal.message), errhint("%s", refusal.hint)));
}

static const OutboxMessage *
with_oldest_reader(const OutboxMessage *message, Jsonb *header)
{
	OutboxMessage *copy = memcpy(palloc(sizeof(OutboxMessage)), message, sizeof(OutboxMessage));

	if (message->headers == NULL)
		copy->headers = header;
	else
		copy->headers =
		    DatumGetJsonbP(DirectFunctionCall2(jsonb_concat, JsonbPGetDatum(message->headers), JsonbPGetDatum(header)));
	return copy;
}

const OutboxMessage *
outbox_schema_admit(const OutboxMessage *message)
{
	const char *subject;
	Jsonb *header;

	if (message->properties != NULL || !validator_any())
		return message;
	subject = subject_of(message);
	if (!validator_exists(subject) || !content_type_is_json(bytes_of(message->content_type)) || is_reply(message))
		return message;

	check_payload(message, subject);
	if (message->reply_to != NULL && is_updated())
		OidFunctionCall2Coll(our_function_id("_note_reply_queue", 2, (Oid[]){TEXTOID, TEXTOID}), DEFAULT_COLLATION_OID,
		                     CStringGetTextDatum(subject), PointerGetDatum(message->reply_to));
	header = oldest_reader_header(subject, message->version);
	return header != NULL ? with_oldest_reader(message, header) : message;
}
