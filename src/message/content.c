/*
 * content.c
 *		The content of a received message: claim check redeemed, JSON parsed.
 */
#include "content.h"

#include "base/compat.h"
#include "claim_check/claim_check_store.h"
#include "wire/claim_check_frame.h"

#include "mb/pg_wchar.h"
#include "utils/builtins.h"

/* Some .NET publishers begin with it, and RFC 8259 lets a parser ignore it. */
#define BYTE_ORDER_MARK     "\xef\xbb\xbf"
#define BYTE_ORDER_MARK_LEN 3

/* Raises an error unless the bytes are JSON that this database can hold. */
static Jsonb *
parse_json(WireBytes json)
{
	char *string;

	if (json.len >= BYTE_ORDER_MARK_LEN && memcmp(json.data, BYTE_ORDER_MARK, BYTE_ORDER_MARK_LEN) == 0)
		json = (WireBytes){json.data + BYTE_ORDER_MARK_LEN, json.len - BYTE_ORDER_MARK_LEN};
	string = pg_any_to_server(json.data, json.len, PG_UTF8);
	if (string == json.data)
		string = pnstrdup(json.data, json.len);
	return DatumGetJsonbP(DirectFunctionCall1(jsonb_in, CStringGetDatum(string)));
}

/*
 * PostgreSQL 15 has no soft input errors.  The parser holds nothing but memory,
 * so its errors can be caught without a subtransaction.
 */
Jsonb *
content_parse_json(WireBytes json, const char **problem)
{
	MemoryContext caller = CurrentMemoryContext;
	Jsonb *volatile result = NULL;

	PG_TRY();
	{
		result = parse_json(json);
	}
	PG_CATCH();
	{
		int category = ERRCODE_TO_CATEGORY(geterrcode());

		/* A cancel or a recovery conflict says nothing about the bytes. */
		if (category == ERRCODE_OPERATOR_INTERVENTION || category == ERRCODE_TRANSACTION_ROLLBACK)
			PG_RE_THROW();
		MemoryContextSwitchTo(caller);
		*problem = CopyErrorData()->message;
		FlushErrorState();
	}
	PG_END_TRY();
	return result;
}

/* The claim-check frame around a body, judged by its first bytes. */
static ClaimCheckFrame
frame_of(WireBytes body)
{
	return claim_check_frame_of(cstring_to_text_with_len(body.data, Min(body.len, CLAIM_CHECK_HEADER)));
}

bool
content_needs_transaction(const Received *message)
{
	return GetDatabaseEncoding() != PG_UTF8 || frame_of(message->body) == CLAIM_CHECK_CHECKED;
}

/* Replace a framed body by its payload.  Returns the problem, or NULL. */
static const char *
redeem(WireBytes *body)
{
	ClaimCheckFrame frame = frame_of(*body);
	WireBytes inner;
	bytea *stored;

	if (frame == CLAIM_CHECK_UNFRAMED)
		return NULL;
	inner = (WireBytes){body->data + CLAIM_CHECK_HEADER, body->len - CLAIM_CHECK_HEADER};
	if (frame == CLAIM_CHECK_INLINE)
	{
		*body = inner;
		return NULL;
	}
	if (!claim_check_is_key(inner.data, inner.len))
		return "the claim check has a malformed key";
	stored = claim_check_store_get(cstring_to_text_with_len(inner.data, inner.len));
	if (stored == NULL)
		return psprintf("claim check \"%s\" is not in the store of this database", pnstrdup(inner.data, inner.len));
	*body = (WireBytes){VARDATA(stored), (int) VARSIZE(stored) - VARHDRSZ};
	return NULL;
}

void
content_read(const Received *message, Content *content)
{
	WireBytes label = message->properties.content_type;

	*content = (Content){.body = message->body};
	content->problem = redeem(&content->body);
	if (content->problem != NULL)
		content->undecodable = true;
	else if (label.len > 0 && !content_type_is_json(label))
		content->problem = "the content type is not JSON";
	else
	{
		content->payload = content_parse_json(content->body, &content->problem);
		content->undecodable = content->payload == NULL && label.len > 0;
	}
}
