/*
 * encryption.h
 *		The encrypted bodies of the AceMQ libraries: docs/reference/protocol.md, "Encrypted bodies".
 */
#ifndef ACEMQ_ENCRYPTION_H
#define ACEMQ_ENCRYPTION_H

#include "base/compat.h"

#define ENCRYPTED_CONTENT_TYPE "application/vnd.acemq.encrypted"

/* Judged by the first bytes and the length.  It needs no key. */
extern bool is_encrypted_frame(const bytea *body);

#endif /* ACEMQ_ENCRYPTION_H */
