/*
 * answers.c
 *		The JSON that the console's pages get.
 *
 * Every value but a boolean leaves as a string, so that the browser cannot round a
 * number.  json_text.h is of no use here, because threads must not call palloc().
 */
#include "answers.h"

#include <math.h>

#include "catalog/pg_type_d.h"
#include "mb/pg_wchar.h"

void
answer_string(FILE *out, const char *value)
{
	if (value == NULL)
	{
		fputs("null", out);
		return;
	}
	fputc('"', out);
	while (*value != '\0')
	{
		int width = pg_encoding_verifymbchar(PG_UTF8, value, (int) strnlen(value, MAX_MULTIBYTE_CHAR_LEN));

		if (width < 0)
			fputs("\\ufffd", out);
		else if ((unsigned char) *value < ' ' || *value == '"' || *value == '\\')
			fprintf(out, "\\u%04x", *value);
		else
			fwrite(value, 1, width, out);
		value += Max(width, 1);
	}
	fputc('"', out);
}

static void
write_row(FILE *out, const PGresult *rows, int row)
{
	fputc('{', out);
	for (int column = 0; column < PQnfields(rows); column++)
	{
		const char *value = PQgetisnull(rows, row, column) ? NULL : PQgetvalue(rows, row, column);

		if (column > 0)
			fputc(',', out);
		answer_string(out, PQfname(rows, column));
		fputc(':', out);
		if (value != NULL && PQftype(rows, column) == BOOLOID)
			fputs(value[0] == 't' ? "true" : "false", out);
		else
			answer_string(out, value);
	}
	fputc('}', out);
}

void
answer_rows(FILE *out, const PGresult *rows, const char *warning, double work_ms)
{
	fputs("{\"rows\":[", out);
	for (int row = 0; row < PQntuples(rows); row++)
	{
		if (row > 0)
			fputc(',', out);
		write_row(out, rows, row);
	}
	fputs("],\"warning\":", out);
	answer_string(out, warning);
	fprintf(out, ",\"ms\":%ld}", lround(work_ms));
}

void
answer_failure(FILE *out, const CallFailure *failure, double work_ms)
{
	fputs("{\"error\":{\"code\":", out);
	answer_string(out, failure->code);
	fputs(",\"message\":", out);
	answer_string(out, failure->message);
	fputs(",\"detail\":", out);
	answer_string(out, failure->detail);
	fputs(",\"hint\":", out);
	answer_string(out, failure->hint);
	fprintf(out, "},\"ms\":%ld}", lround(work_ms));
}
