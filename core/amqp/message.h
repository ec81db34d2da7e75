/*
 * message.h
 *		A message in the terms of the protocol: its method, properties and
 *		frames.  Sends nothing and changes nothing.
 *
 * May depend on: broker.h, rabbit.h.
 */
#ifndef ACEMQ_AMQP_MESSAGE_H
#define ACEMQ_AMQP_MESSAGE_H

#include "broker.h"
#include "rabbit.h"

/* Room for the frame of any method we send: a few short strings and MAX_ARGUMENTS_SIZE. */
#define METHOD_FRAME_MAX 8192

/* Room for the method, the content header and the first body frame of a message. */
#define MESSAGE_START_MAX (METHOD_FRAME_MAX + 2 * RABBIT_FRAME_MAX)

/* These two return the length of the frame; 0 if the library refuses to encode the method. */
extern Size frame_encode(char *buffer, int type, int channel, const char *payload, Size len);
extern Size frame_encode_method(char *buffer, int channel, amqp_method_number_t id, void *method);

extern bool message_is_mandatory(const BrokerMessage *message);

/* Its encoded properties: those it came with, or palloc'd.  Absent if they are too long. */
extern WireBytes message_properties(const BrokerMessage *message);

/* The frames of a message up to and including `body_len` bytes of its body; returns their length. */
extern Size message_encode_start(char *buffer, int channel, const BrokerMessage *message, WireBytes properties,
                                 Size body_len);

/*
 * NULL if the library would put every field on the wire as it is, else a
 * reason (static text).  It does not check by itself: a name over 255 bytes
 * goes out with a wrong length.
 */
extern const char *wire_headers_problem(const WireTable *table);

/* Palloc'd in the current context; names and strings point into the argument. */
extern amqp_table_t wire_headers_build(const WireTable *table);

#endif /* ACEMQ_AMQP_MESSAGE_H */
