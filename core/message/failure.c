/*
 * failure.c
 *		The headers that say where and when a dead letter failed.
 *
 * Their names are not reserved, so acemq.message shows them among its headers.
 */
#include "failure.h"

#include <time.h>

#include "utils/timestamp.h"

#define HEADER_ERROR_CODE    "acemq-error-code"
#define HEADER_ERROR_CONTEXT "acemq-error-context"
#define HEADER_FAILED_AT     "acemq-failed-at"

void
header_time_now(char text[HEADER_TIME_SIZE])
{
	TimestampTz now = GetCurrentTimestamp();
	time_t seconds = now / USECS_PER_SEC + MS_FROM_1970_TO_2000 / 1000;
	size_t len = strftime(text, HEADER_TIME_SIZE, "%Y-%m-%dT%H:%M:%S", gmtime(&seconds));

	snprintf(text + len, HEADER_TIME_SIZE - len, ".%03dZ", (int) (now % USECS_PER_SEC / 1000));
}

char *
failure_sqlstate(int sqlerrcode)
{
	char *text = palloc0(6);

	for (int i = 0; i < 5; i++, sqlerrcode >>= 6)
		text[i] = PGUNSIXBIT(sqlerrcode);
	return text;
}

void
failure_remove_headers(WireProperties *properties)
{
	properties_remove_header(properties, HEADER_ERROR_CODE);
	properties_remove_header(properties, HEADER_ERROR_CONTEXT);
	properties_remove_header(properties, HEADER_FAILED_AT);
}

WireBytes
failure_set_headers(WireBytes encoded, int sqlerrcode, const char *context)
{
	WireProperties properties;
	WireTable headers = {0};
	char now[HEADER_TIME_SIZE];

	if (!properties_read(encoded.data, encoded.len, &properties))
		return encoded;
	failure_remove_headers(&properties);
	header_time_now(now);
	wire_table_add_string(&headers, HEADER_FAILED_AT, now);
	if (sqlerrcode != 0)
		wire_table_add_string(&headers, HEADER_ERROR_CODE, failure_sqlstate(sqlerrcode));
	if (context != NULL)
		wire_table_add_string(&headers, HEADER_ERROR_CONTEXT, context);

	/* If the received headers nearly fill a frame, these give way, the last one first. */
	for (; headers.count >= 0; headers.count--)
	{
		WireProperties extended = properties;
		WireBytes result;

		properties_set_headers(&extended, &headers);
		result = properties_write(&extended);
		if (result.data != NULL)
			return result;
	}
	return encoded;
}
