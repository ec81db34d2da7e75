/*
 * text.h
 *		Making text from outside fit to be shown.
 *
 * May depend on: acemq.h, the server's encoding functions.
 */
#ifndef ACEMQ_TEXT_H
#define ACEMQ_TEXT_H

#include "acemq.h"

/*
 * Copy at most size - 1 bytes of `data` as one line of valid UTF-8: invalid
 * bytes become "?", control characters blanks, and no character is cut in half.
 */
extern void text_clean(char *target, Size size, const void *data, Size len);

/* The same for a reason that somebody else gives, who may give none. */
extern void text_reason(char *target, Size size, const void *data, Size len);

/* In place: every byte beyond ASCII becomes a question mark. */
extern void server_text_mask(char *text);

#endif /* ACEMQ_TEXT_H */
