/*
 * redzone.c
 *		Shows AddressSanitizer two kinds of overrun in a server that was not built with it.
 *
 * One kind stays within a block of palloc(), so every chunk gets a poisoned zone behind it.
 * The other happens inside a function of the server, so the library's calls that pass a
 * pointer and a length are checked first.  sanitize.sh links this file into the library.
 */
#include "postgres.h"

/* Later versions have no table of methods that a library could reach. */
#if PG_VERSION_NUM < 160000

#include <dlfcn.h>
#include <sanitizer/asan_interface.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/hashfn.h"
#include "common/jsonapi.h"
#include "mb/pg_wchar.h"
#include "utils/builtins.h"
#include "utils/formatting.h"
#include "utils/memutils.h"

/* ---- a zone behind each chunk ---- */

#define CHUNK_HEADER_SIZE 16
#define ZONE_SIZE         16

static MemoryContextMethods original;

static Size
chunk_capacity(MemoryContext context, void *chunk)
{
	return original.get_chunk_space(context, chunk) - CHUNK_HEADER_SIZE;
}

static void *
alloc_with_zone(MemoryContext context, Size size)
{
	char *chunk = original.alloc(context, size + ZONE_SIZE);

	if (chunk == NULL)
		return NULL;
	__asan_poison_memory_region(chunk, chunk_capacity(context, chunk));
	/* After a reset of the context, the header can lie where a zone was. */
	__asan_unpoison_memory_region(chunk - CHUNK_HEADER_SIZE, CHUNK_HEADER_SIZE + size);
	return chunk;
}

static void
free_with_zone(MemoryContext context, void *chunk)
{
	__asan_poison_memory_region(chunk, chunk_capacity(context, chunk));
	original.free_p(context, chunk);
}

/* The chunk always moves, so that a pointer into the old one shows. */
static void *
realloc_with_zone(MemoryContext context, void *old, Size size)
{
	Size capacity = chunk_capacity(context, old);
	void *chunk = alloc_with_zone(context, size);

	if (chunk == NULL)
		return NULL;
	__asan_unpoison_memory_region(old, capacity);
	memcpy(chunk, old, Min(size, capacity));
	free_with_zone(context, old);
	return chunk;
}

/* All ordinary contexts share one table of methods, which lies in read-only memory. */
__attribute__((constructor)) static void
replace_methods(void)
{
	MemoryContextMethods *methods = unconstify(MemoryContextMethods *, TopMemoryContext->methods);
	char *page = (char *) methods - (uintptr_t) methods % sysconf(_SC_PAGESIZE);

	if (mprotect(page, (char *) (methods + 1) - page, PROT_READ | PROT_WRITE) != 0)
		abort();
	original = *methods;
	methods->alloc = alloc_with_zone;
	methods->free_p = free_with_zone;
	methods->realloc = realloc_with_zone;
}

/* ---- the server's functions that take a pointer and a length ---- */

/* Reading the first poisoned byte makes the sanitizer report it. */
static void
check_readable(const void *data, int64 len)
{
	volatile char *poisoned = len > 0 ? __asan_region_is_poisoned((void *) data, len) : NULL;

	if (poisoned != NULL)
		(void) *poisoned;
}

/* The library does not export these names, so only its own calls arrive here. */
#define CHECKED(result, name, parameters, arguments)                                                                   \
	result name parameters                                                                                             \
	{                                                                                                                  \
		static __typeof__(name) *of_server;                                                                            \
                                                                                                                       \
		if (of_server == NULL)                                                                                         \
			of_server = dlsym(RTLD_DEFAULT, #name);                                                                    \
		check_readable(data, len);                                                                                     \
		return of_server arguments;                                                                                    \
	}

/* clang-format off */
CHECKED(char *, pg_any_to_server, (const char *data, int len, int encoding), (data, len, encoding))
CHECKED(char *, pg_server_to_any, (const char *data, int len, int encoding), (data, len, encoding))
CHECKED(bool, pg_verify_mbstr, (int encoding, const char *data, int len, bool quiet), (encoding, data, len, quiet))
CHECKED(int, pg_encoding_verifymbstr, (int encoding, const char *data, int len), (encoding, data, len))
CHECKED(int, pg_encoding_verifymbchar, (int encoding, const char *data, int len), (encoding, data, len))
CHECKED(int, pg_encoding_mbcliplen, (int encoding, const char *data, int len, int limit), (encoding, data, len, limit))
CHECKED(int, pg_mbcliplen, (const char *data, int len, int limit), (data, len, limit))
CHECKED(int, pg_mbcharcliplen, (const char *data, int len, int limit), (data, len, limit))
CHECKED(int, pg_mbstrlen_with_len, (const char *data, int len), (data, len))
CHECKED(char *, asc_tolower, (const char *data, size_t len), (data, len))
CHECKED(uint64, hex_encode, (const char *data, size_t len, char *hex), (data, len, hex))
CHECKED(uint32, hash_bytes, (const unsigned char *data, int len), (data, len))
CHECKED(uint64, hash_bytes_extended, (const unsigned char *data, int len, uint64 seed), (data, len, seed))
CHECKED(JsonLexContext *, makeJsonLexContextCstringLen, (char *data, int len, int encoding, bool unescapes),
        (data, len, encoding, unescapes))
/* clang-format on */

#endif
