/*
 * oldest_reader.h
 *		The header acemq-oldest-reader of the messages that a session adds.
 */
#ifndef ACEMQ_OLDEST_READER_H
#define ACEMQ_OLDEST_READER_H

#include "base/acemq.h"

#include "utils/jsonb.h"

/* An object with just that header, in the current memory context; NULL if this version needs none. */
extern Jsonb *oldest_reader_header(const char *subject, int32 version);

#endif /* ACEMQ_OLDEST_READER_H */
