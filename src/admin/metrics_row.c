/*
 * metrics_row.c
 *		One row of acemq.metrics.
 */
#include "metrics.h"

#include "utils/builtins.h"
#include "utils/jsonb.h"
#include "utils/tuplestore.h"

static void
push_text(JsonbParseState **parse, JsonbIteratorToken token, const char *text)
{
	JsonbValue value;

	value.type = jbvString;
	value.val.string.val = (char *) text;
	value.val.string.len = (int) strlen(text);
	pushJsonbValue(parse, token, &value);
}

static Datum
labels_datum(const Label *labels, int count)
{
	JsonbParseState *parse = NULL;
	JsonbValue *object;

	pushJsonbValue(&parse, WJB_BEGIN_OBJECT, NULL);
	for (int i = 0; i < count; i++)
	{
		push_text(&parse, WJB_KEY, labels[i].name);
		push_text(&parse, WJB_VALUE, labels[i].value);
	}
	object = pushJsonbValue(&parse, WJB_END_OBJECT, NULL);
	return JsonbPGetDatum(JsonbValueToJsonb(object));
}

void
put_labelled(ReturnSetInfo *out, const char *name, const Label *labels, int count, double value)
{
	Datum values[] = {CStringGetTextDatum(name), labels_datum(labels, count), Float8GetDatum(value)};
	bool nulls[lengthof(values)] = {false};

	tuplestore_putvalues(out->setResult, out->setDesc, values, nulls);
}
