/*
 * libpq_input.c
 *		Reading from a database so that poll() tells when there is more.
 *
 * OpenSSL takes a whole TLS record from the socket, but PQconsumeInput() may have
 * room for only 8 kB of it.  PostgreSQL sends no larger records, but a proxy can.
 * The rest would then wait in OpenSSL, while the socket has nothing to read.
 */
#include "libpq_input.h"

#include <openssl/ssl.h>

static bool
has_decrypted_input(PGconn *conn)
{
	const SSL *tls = PQsslStruct(conn, "OpenSSL");

	return tls != NULL && SSL_pending(tls) > 0;
}

bool
libpq_consume_input(PGconn *conn)
{
	do
	{
		if (!PQconsumeInput(conn))
			return false;
	} while (has_decrypted_input(conn));
	return true;
}
