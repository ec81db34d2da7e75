/*
 * doctor_report.c
 *		The rows of acemq.doctor(), as every check writes them.
 */
#include "doctor.h"

#include "utils/builtins.h"
#include "utils/tuplestore.h"

void
doctor_report(ReturnSetInfo *report, const char *check, bool ok, const char *detail, const char *hint)
{
	Datum values[4] = {0};
	bool nulls[4] = {false};

	values[0] = CStringGetTextDatum(check);
	values[1] = BoolGetDatum(ok);
	values[2] = CStringGetTextDatum(detail);
	nulls[3] = ok || hint == NULL;
	if (!nulls[3])
		values[3] = CStringGetTextDatum(hint);
	tuplestore_putvalues(report->setResult, report->setDesc, values, nulls);
}

char *
doctor_count_messages(int64 count)
{
	return psprintf("%lld %s", (long long) count, count == 1 ? "message" : "messages");
}
