/*
 * fuzz.c
 *		libFuzzer inside a single-user server, so that the codec runs on the real jsonb and numeric.
 *
 * An input is a writer's schema, a reader's schema, a JSON value and Avro data, separated by zero
 * bytes.  test_avro_fuzz.py builds and runs this.
 */
#include "avro/avro.h"

#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/memutils.h"

#include <malloc.h>
#include <sanitizer/allocator_interface.h>
#include <sanitizer/asan_interface.h>
#include <signal.h>

PG_MODULE_MAGIC;
PG_FUNCTION_INFO_V1(fuzz);

#define MAX_SIZE (32 * 1024)

extern int LLVMFuzzerRunDriver(int *argc, char ***argv, int (*callback)(const uint8 *data, size_t size));
extern size_t LLVMFuzzerMutate(uint8 *data, size_t size, size_t max_size);

static bool only_data; /* leave the schemas alone */
static bool own_data;  /* the encoder wrote what is being decoded */

/* The linker sends the codec's allocations here.  With malloc(), AddressSanitizer sees their bounds. */
static void **allocations;
static int allocated;
static int capacity;

void *
__wrap_palloc(Size size)
{
	if (allocated == capacity)
	{
		void **larger = realloc(allocations, (capacity += 100000) * sizeof(void *));

		allocations = larger;
	}
	return allocations[allocated++] = malloc(size);
}

void *
__wrap_palloc0(Size size)
{
	return memset(__wrap_palloc(size), 0, size);
}

void *
__wrap_repalloc_huge(void *old, Size size)
{
	return memcpy(__wrap_palloc(size), old, malloc_usable_size(old));
}

extern void __real_pfree(void *pointer);

/* The codec also frees what the server allocated.  Its own memory is only poisoned, and freed after the input. */
void
__wrap_pfree(void *pointer)
{
	if (__sanitizer_get_ownership(pointer))
		ASAN_POISON_MEMORY_REGION(pointer, malloc_usable_size(pointer));
	else
		__real_pfree(pointer);
}

size_t
LLVMFuzzerCustomMutator(uint8 *data, size_t size, size_t max_size, unsigned seed)
{
	size_t kept = 0;

	for (int parts = 0; only_data && parts < 3 && kept + 1 < size; kept++)
		parts += data[kept] == 0;
	return kept + LLVMFuzzerMutate(data + kept, size - kept, max_size - kept);
}

static char *
next_text(const char **at, const char *end)
{
	char *part = pnstrdup(*at, end - *at);

	*at += Min(strlen(part) + 1, end - *at);
	(void) pg_verifymbstr(part, strlen(part), false);
	return part;
}

/* The result must be the jsonb that the server makes of the same text. */
static Jsonb *
decode(const AvroType *writer, const AvroType *reader, const char *data, int len, int max_size)
{
	Jsonb *value = avro_decode(writer, reader, data, len, max_size);
	Datum parsed = DirectFunctionCall1(jsonb_in, CStringGetDatum(JsonbToCString(NULL, &value->root, 0)));

	if (compareJsonbContainers(&value->root, &DatumGetJsonbP(parsed)->root) != 0)
		abort();
	return value;
}

static void
exercise(const char *at, const char *end)
{
	const char *definition = next_text(&at, end);
	const AvroType *writer = avro_parse(definition, false);
	char *other = next_text(&at, end);
	const AvroType *reader = avro_parse(other, !only_data);
	Datum json = CStringGetDatum(next_text(&at, end));
	StringInfo encoded = makeStringInfo();
	Jsonb *value;

	if (only_data)
	{
		value = decode(writer, (end - at) % 2 ? reader : writer, at, end - at, MAX_SIZE);
		writer = (end - at) % 2 ? reader : writer;
	}
	else
	{
		if (avro_problems(writer, avro_parse(definition, false)) != NIL)
			abort();
		(void) avro_problems(writer, reader);
		(void) avro_bundle(definition, list_make1(other));
		value = DatumGetJsonbP(DirectFunctionCall1(jsonb_in, json));
	}
	(void) avro_encode(writer, value, MAX_SIZE, encoded);
	own_data = true;
	(void) decode(writer, writer, encoded->data, encoded->len, MAX_SIZE);
	own_data = false;
	(void) decode(writer, reader, encoded->data, encoded->len, MAX_SIZE);
}

static int
run_input(const uint8 *data, size_t size)
{
	MemoryContext context = CurrentMemoryContext;

	own_data = false;
	PG_TRY();
	{
		exercise((const char *) data, (const char *) data + size);
	}
	PG_CATCH();
	{
		/* An error that avro_catch() passes on ends the run, which fails the test. */
		ErrorData *error = avro_catch(context);

		if (!pg_verifymbstr(error->message, strlen(error->message), true) ||
		    (own_data && error->sqlerrcode == ERRCODE_INVALID_BINARY_REPRESENTATION))
			abort();
	}
	PG_END_TRY();
	MemoryContextReset(context);
	while (allocated > 0)
		free(allocations[--allocated]);
	return 0;
}

/* fuzz(only_data boolean, arguments cstring): libFuzzer exits the process when it is done. */
Datum
fuzz(PG_FUNCTION_ARGS)
{
	char *words[32] = {"fuzz"};
	char **argv = words;
	int argc = 1;

	only_data = PG_GETARG_BOOL(0);
	for (char *word = strtok(PG_GETARG_CSTRING(1), " "); word != NULL; word = strtok(NULL, " "))
		argv[argc++] = word;

	/* libFuzzer installs its timeout only if the signal has no handler. */
	(void) signal(SIGALRM, SIG_DFL);
	MemoryContextSwitchTo(AllocSetContextCreate(TopMemoryContext, "input", ALLOCSET_DEFAULT_SIZES));
	PG_RETURN_INT32(LLVMFuzzerRunDriver(&argc, &argv, run_input));
}
