/*
 * key_file.c
 *		Reading acemq.key_file.
 *
 * Every call reads the file again.  So a change applies at once, and no key stays
 * in the memory of an idle session.
 *
 * One bad line makes the whole file unusable.  Skipping it could change a ring's
 * current key, or park every message that needs it.  No error quotes the file.
 */
#include "key_file.h"

#include "config/guc.h"
#include "config/link_options.h"

#include <fcntl.h>
#include <unistd.h>

#include "common/base64.h"
#include "mb/pg_wchar.h"
#include "storage/fd.h"

#define MAX_FILE_KB 256

#define BLANKS " \t\f\v"

/* "r i " and a key of 16 bytes in base64. */
#define SHORTEST_LINE 28

/* All that has to be wiped. */
typedef struct KeyFile
{
	char *text; /* terminated */
	Size size;
	Key *keys;
	int count;
} KeyFile;

static void
unusable(const char *problem)
{
	ereport(ERROR, (errcode(ERRCODE_ACEMQ_KEY_FILE), errmsg("could not use acemq.key_file: %s", problem),
	                errhint("A superuser sets acemq.key_file to a UTF-8 file with lines of the form "
	                        "\"RING KEY_ID BASE64\".")));
}

/* Allocate room for the file, once it is known to be fit for keys. */
static KeyFile *
create_key_file(void)
{
	KeyFile *file = palloc0(sizeof(KeyFile));
	struct stat st;

	if (acemq_key_file[0] == '\0')
		unusable("it is not set");
	if (stat(acemq_key_file, &st) != 0)
		unusable(strerror(errno));
	if (!is_private_file(&st))
		unusable("it must be a regular file that others cannot read (mode 0600, or 0640 if it is root's)");
	if (st.st_size > (off_t) MAX_FILE_KB * 1024)
		unusable("it is larger than " CppAsString2(MAX_FILE_KB) " kB");
	file->size = st.st_size;
	file->text = palloc0(file->size + 2);
	file->keys = palloc0(sizeof(Key) * (file->size / SHORTEST_LINE + 1));
	return file;
}

/* Without stdio, whose buffer could not be wiped.  False if the size has changed. */
static bool
read_text(KeyFile *file)
{
	int fd = OpenTransientFile(acemq_key_file, O_RDONLY | O_NONBLOCK);
	ssize_t size = fd < 0 ? -1 : read(fd, file->text, file->size + 1);

	if (size < 0)
		unusable(strerror(errno));
	CloseTransientFile(fd);
	return size == (ssize_t) file->size;
}

/* Add the key of a line, unless it is blank or a comment.  Returns a problem, or NULL. */
static const char *
parse_line(KeyFile *file, char *line)
{
	Key *key = &file->keys[file->count];
	char *fields[3];
	int count = 0;
	char *rest;

	for (char *field = strtok_r(line, BLANKS, &rest); field != NULL && field[0] != '#';
	     field = strtok_r(NULL, BLANKS, &rest))
	{
		if (count == lengthof(fields))
			return "has more than three fields";
		if (!pg_verify_mbstr(PG_UTF8, field, (int) strlen(field), true))
			return "is not UTF-8";
		fields[count++] = field;
	}
	if (count < lengthof(fields))
		return count == 0 ? NULL : "has fewer than three fields";
	if (strlen(fields[1]) > PG_UINT8_MAX)
		return "has a key id of more than 255 bytes";

	key->ring = fields[0];
	key->id = fields[1];
	key->length = pg_b64_decode(fields[2], (int) strlen(fields[2]), (void *) key->bytes, sizeof(key->bytes));
	if (key->length != 16 && key->length != 24 && key->length != 32)
		return "has a key that is not 16, 24 or 32 bytes in standard, padded base64";
	file->count++;
	return NULL;
}

static void
parse_text(KeyFile *file)
{
	char *next = file->text;

	if (strlen(next) != file->size)
		unusable("it has a zero byte, as when it is saved as UTF-16");
	for (int number = 1; *next != '\0'; number++)
	{
		/* Files that were joined can have a byte order mark on any line. */
		char *line = next + (strncmp(next, UTF8_BOM, UTF8_BOM_LEN) == 0 ? UTF8_BOM_LEN : 0);
		char *end = line + strcspn(line, "\r\n");
		const char *problem;

		next = end + (strncmp(end, "\r\n", 2) == 0 ? 2 : *end != '\0');
		*end = '\0';
		problem = parse_line(file, line);
		if (problem != NULL)
			unusable(psprintf("line %d %s", number, problem));
	}
	/* An editor empties the file before it writes, which must not look like a missing key. */
	if (file->count == 0)
		unusable("it has no keys");
}

static void
wipe(KeyFile *file)
{
	explicit_bzero(file->text, file->size + 1);
	explicit_bzero(file->keys, sizeof(Key) * (file->size / SHORTEST_LINE + 1));
	pfree(file->text);
	pfree(file->keys);
}

/* False if the file was replaced between stat() and read(). */
static bool
use_once(KeyFile *file, KeyUser use, void *argument, Datum *result)
{
	volatile bool is_whole = false;

	PG_TRY();
	{
		is_whole = read_text(file);
		if (is_whole)
		{
			parse_text(file);
			*result = use(file->keys, file->count, argument);
		}
	}
	PG_CATCH();
	{
		wipe(file);
		PG_RE_THROW();
	}
	PG_END_TRY();
	wipe(file);
	return is_whole;
}

Datum
key_file_use(KeyUser use, void *argument)
{
	Datum result = 0;

	for (int tries = 1; !use_once(create_key_file(), use, argument, &result); tries++)
		if (tries == 3)
			unusable("it changed while it was read");
	return result;
}
