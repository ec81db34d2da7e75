/*
 * encryption.c
 *		acemq.encrypt() and acemq.decrypt(): AES-GCM in the frame of the AceMQ libraries.
 *
 * A frame is AE 01, the length of the key id, the key id, the nonce, the
 * ciphertext and the tag.  What precedes the nonce is the associated data.
 */
#include "encryption.h"

#include "base/server_text.h"
#include "base/text.h"
#include "base/utf8.h"
#include "db/sql_args.h"
#include "key_file.h"

#include <openssl/err.h>
#include <openssl/evp.h>

#include "miscadmin.h"
#include "utils/acl.h"
#include "utils/builtins.h"

PG_FUNCTION_INFO_V1(acemq_encrypt);
PG_FUNCTION_INFO_V1(acemq_decrypt);

#define MAGIC     "\xAE\x01"
#define MAGIC_LEN 2
#define ID_AT     3
#define NONCE_LEN 12
#define TAG_LEN   16
#define OVERHEAD  (ID_AT + NONCE_LEN + TAG_LEN) /* without the key id */

/* The parts of a frame. */
typedef struct Frame
{
	uint8 *header;
	int id_len;
	uint8 *nonce;
	uint8 *ciphertext;
	int text_len;
	uint8 *tag;
} Frame;

bool
is_encrypted_frame(const bytea *body)
{
	const uint8 *bytes = (const uint8 *) VARDATA_ANY(body);
	Size len = VARSIZE_ANY_EXHDR(body);

	return len > OVERHEAD && memcmp(bytes, MAGIC, MAGIC_LEN) == 0 && bytes[MAGIC_LEN] > 0 &&
	       len - OVERHEAD >= bytes[MAGIC_LEN];
}

static Frame
split_frame(bytea *body)
{
	Frame frame = {(uint8 *) VARDATA_ANY(body)};

	frame.id_len = frame.header[MAGIC_LEN];
	frame.text_len = (int) VARSIZE_ANY_EXHDR(body) - OVERHEAD - frame.id_len;
	frame.nonce = frame.header + ID_AT + frame.id_len;
	frame.ciphertext = frame.nonce + NONCE_LEN;
	frame.tag = frame.ciphertext + frame.text_len;
	return frame;
}

static bytea *
create_bytea(Size len)
{
	bytea *result = palloc(VARHDRSZ + len);

	SET_VARSIZE(result, VARHDRSZ + len);
	return result;
}

/* Fill in the frame's ciphertext and tag, or the plaintext.  False if the tag does not match. */
static bool
run_cipher(const Key *key, const Frame *frame, uint8 *plaintext, bool encrypts)
{
	const EVP_CIPHER *cipher = key->length == 16   ? EVP_aes_128_gcm()
	                           : key->length == 24 ? EVP_aes_192_gcm()
	                                               : EVP_aes_256_gcm();
	EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
	uint8 *input = encrypts ? plaintext : frame->ciphertext;
	uint8 *output = encrypts ? frame->ciphertext : plaintext;
	int len;
	bool has_run = context != NULL && EVP_CipherInit_ex(context, cipher, NULL, key->bytes, frame->nonce, encrypts) &&
	               EVP_CipherUpdate(context, NULL, &len, frame->header, ID_AT + frame->id_len) &&
	               EVP_CipherUpdate(context, output, &len, input, frame->text_len) &&
	               (encrypts || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_SET_TAG, TAG_LEN, frame->tag) > 0);
	bool is_done = has_run && EVP_CipherFinal_ex(context, output + frame->text_len, &len) &&
	               (!encrypts || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_GCM_GET_TAG, TAG_LEN, frame->tag) > 0);

	EVP_CIPHER_CTX_free(context); /* it wipes its copy of the key */
	ERR_clear_error();            /* or this session's TLS connection would find the error */
	if (!has_run || (encrypts && !is_done))
		elog(ERROR, "could not run AES-GCM in OpenSSL");
	return is_done;
}

static bool
may_use_ring(const char *ring)
{
	Oid role = get_role_oid(ring, true);

	return OidIsValid(role) && has_privs_of_role(GetUserId(), role);
}

static Datum
encrypt_with_keys(const Key *keys, int count, void *argument)
{
	FunctionCallInfo fcinfo = argument;
	const char *ring = text_to_cstring(PG_GETARG_TEXT_PP(0));
	const char *utf8 = utf8_cstring(ring, "ring");
	bytea *plaintext = PG_GETARG_BYTEA_PP(1);
	const Key *key = keys;
	bytea *result;
	Frame frame;

	while (key < keys + count && strcmp(key->ring, utf8) != 0)
		key++;
	if (key == keys + count)
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT), errmsg("acemq.key_file has no ring \"%s\"", ring),
		                errhint("Add a line that begins with this name, in the same case.")));

	result = create_bytea(OVERHEAD + strlen(key->id) + VARSIZE_ANY_EXHDR(plaintext));
	memcpy(VARDATA(result), MAGIC, MAGIC_LEN);
	VARDATA(result)[MAGIC_LEN] = (char) strlen(key->id);
	frame = split_frame(result);
	memcpy(frame.header + ID_AT, key->id, frame.id_len);
	if (!pg_strong_random(frame.nonce, NONCE_LEN))
		elog(ERROR, "could not generate a nonce");
	(void) run_cipher(key, &frame, (uint8 *) VARDATA_ANY(plaintext), true);
	return PointerGetDatum(result);
}

Datum
acemq_encrypt(PG_FUNCTION_ARGS)
{
	const char *ring = text_to_cstring(arg_filled_text(fcinfo, 0, "ring"));

	arg_not_null(fcinfo, 1, "plaintext");
	if (!OidIsValid(get_role_oid(ring, true)))
		ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT), errmsg("role \"%s\" does not exist", ring),
		                errhint("Argument \"ring\" is the name of a role. Create it, and grant it to those who may "
		                        "use its keys.")));
	if (!may_use_ring(ring))
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE), errmsg("permission denied for ring \"%s\"", ring),
		                errhint("You need the privileges of the role of that name.")));
	return key_file_use(encrypt_with_keys, fcinfo);
}

/* src/saga/stall.c knows this error by the name of the function. */
pg_noreturn static void
report_missing_key(const char *id)
{
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_UNDECRYPTABLE),
	                errmsg("could not decrypt: role \"%s\" has no key \"%s\"", GetUserNameFromId(GetUserId(), false),
	                       server_text(id)),
	                errhint("Add the key to acemq.key_file, in a ring whose role is granted to this one.")));
}

/* Rings choose their ids independently, so several keys can have the frame's. */
static Datum
decrypt_with_keys(const Key *keys, int count, void *argument)
{
	Frame frame = split_frame(argument);
	bytea *result = create_bytea(frame.text_len);
	bool has_key = false;
	char id[PG_UINT8_MAX + 1];

	for (const Key *key = keys; key < keys + count; key++)
	{
		if (strlen(key->id) != frame.id_len || memcmp(key->id, frame.header + ID_AT, frame.id_len) != 0 ||
		    !may_use_ring(server_text(key->ring)))
			continue;
		if (run_cipher(key, &frame, (uint8 *) VARDATA(result), false))
			return PointerGetDatum(result);
		has_key = true;
	}
	explicit_bzero(VARDATA(result), frame.text_len);
	text_clean(id, sizeof(id), frame.header + ID_AT, frame.id_len);
	if (has_key)
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_UNDECRYPTABLE),
		                errmsg("could not decrypt: key \"%s\" is wrong, or the frame was altered", server_text(id)),
		                errhint("Check that the sender has the same key under this id.")));
	report_missing_key(id);
}

Datum
acemq_decrypt(PG_FUNCTION_ARGS)
{
	bytea *frame;

	arg_not_null(fcinfo, 0, "frame");
	frame = PG_GETARG_BYTEA_PP(0);
	if (!is_encrypted_frame(frame))
		ereport(ERROR, (errcode(ERRCODE_ACEMQ_UNDECRYPTABLE),
		                errmsg("could not decrypt: argument \"frame\" is not an encrypted frame, or is cut short"),
		                errhint("To accept plaintext too, test the message's content type first.")));
	return key_file_use(decrypt_with_keys, frame);
}
