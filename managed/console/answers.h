/*
 * answers.h
 *		The JSON that the console's pages get.
 */
#ifndef ACEMQ_CONSOLE_ANSWERS_H
#define ACEMQ_CONSOLE_ANSWERS_H

#include "base/runtime.h"

#include "libpq-fe.h"

#define FAILURE_TEXT_SIZE 2000

/* An error of PostgreSQL, or one of the console in the same form.  A text that is missing is empty. */
typedef struct CallFailure
{
	char code[6];
	char message[FAILURE_TEXT_SIZE];
	char detail[FAILURE_TEXT_SIZE];
	char hint[FAILURE_TEXT_SIZE];
} CallFailure;

/* A JSON string of valid UTF-8, or null. */
extern void answer_string(FILE *out, const char *value);

/* {"rows": [{COLUMN: VALUE, ...}, ...], "warning": TEXT, "ms": NUMBER} */
extern void answer_rows(FILE *out, const PGresult *rows, const char *warning, double work_ms);

/* {"error": {"code", "message", "detail", "hint"}, "ms": NUMBER} */
extern void answer_failure(FILE *out, const CallFailure *failure, double work_ms);

#endif /* ACEMQ_CONSOLE_ANSWERS_H */
