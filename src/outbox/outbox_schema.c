/*
 * outbox_schema.c
 *		Which added messages have a JSON schema, and what that adds to them.
 *
 * The plain SQL install has this rule in acemq._schema_admit().
 */
#include "outbox_schema.h"

#include "outbox_json.h"

#include "db/our_table.h"
#include "registry/oldest_reader.h"
#include "registry/validator.h"
#include "wire/envelope.h"
#include "wire/ladder.h"

#include "catalog/pg_collation.h"
#include "catalog/pg_type.h"
#include "utils/builtins.h"

/* The default type of the ladder says nothing about the payload. */
static const char *
subject_of(const OutboxMessage *message)
{
	const char *type = message->type != NULL ? text_to_cstring(message->type) : NULL;

	if (type != NULL && !(message->on_ladder && strcmp(type, LADDER_TYPE) == 0))
		return type;
	return VARSIZE_ANY_EXHDR(message->routing_key) > 0 ? text_to_cstring(message->routing_key) : ACEMQ_DEFAULT_TYPE;
}

/* Every reply goes to the default exchange.  Elsewhere, a handler has passed a reply's headers on. */
static bool
is_reply(const OutboxMessage *message)
{
	return VARSIZE_ANY_EXHDR(message->exchange) == 0 && outbox_has_header(message, HEADER_IS_REPLY);
}

static void
check_payload(const char *subject, int32 version, WireBytes json)
{
	Refusal refusal;

	if (validator_accepts(subject, version, json, NULL))
		return;
	refusal = validator_ask("_sent_refusal", 3, (Oid[]){TEXTOID, INT4OID, BYTEAOID},
	                        (NullableDatum[]){{CStringGetTextDatum(subject)},
	                                          {Int32GetDatum(version)},
	                                          {PointerGetDatum(cstring_to_text_with_len(json.data, json.len))}});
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
	WireBytes json;
	Jsonb *header;

	if (message->properties != NULL || !validator_any())
		return message;
	subject = subject_of(message);
	if (!validator_exists(subject) || is_reply(message))
		return message;
	json = outbox_json_to_check(message);
	if (json.data != NULL)
		check_payload(subject, message->version, json);
	else if (!outbox_is_labelled_json(message))
		return message;

	if (message->reply_to != NULL)
		OidFunctionCall2Coll(our_function_id("_note_reply_queue", 2, (Oid[]){TEXTOID, TEXTOID}), DEFAULT_COLLATION_OID,
		                     CStringGetTextDatum(subject), PointerGetDatum(message->reply_to));
	header = oldest_reader_header(subject, message->version);
	return header != NULL ? with_oldest_reader(message, header) : message;
}
