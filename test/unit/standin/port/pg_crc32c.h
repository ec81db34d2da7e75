/*
 * pg_crc32c.h (stand-in)
 *		FNV-1a in place of the CRC: only its use as a fingerprint matters.
 */
#ifndef ACEMQ_STANDIN_PG_CRC32C_H
#define ACEMQ_STANDIN_PG_CRC32C_H

#include "postgres.h"

typedef uint32 pg_crc32c;

static inline pg_crc32c
standin_fingerprint(pg_crc32c hash, const void *data, Size len)
{
	for (Size i = 0; i < len; i++)
		hash = (hash ^ ((const uint8 *) data)[i]) * 16777619U;
	return hash;
}

#define INIT_CRC32C(crc)            ((crc) = 2166136261U)
#define COMP_CRC32C(crc, data, len) ((crc) = standin_fingerprint(crc, data, len))

#endif /* ACEMQ_STANDIN_PG_CRC32C_H */
