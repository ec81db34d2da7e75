/*
 * test_timetable.c
 *		Random additions and removals, compared with a plain array.
 */
#include "receiver/timetable.h"

#include <stdlib.h>

#include "check.h"
#include "utils/memutils.h"

#define KEYS 500

MemoryContext TopMemoryContext;

/* With few `times` many entries are equal.  It fills for the first half of the steps, and then empties. */
static void
test_order(int times)
{
	Timetable timetable = {0};
	TimestampTz due[KEYS];
	int mistakes = 0;

	for (int key = 0; key < KEYS; key++)
		due[key] = DT_NOEND;
	for (int step = 0; step < 4000; step++)
	{
		TimestampTz earliest = DT_NOEND;
		int key = (int) (random() % KEYS);

		for (int other = 0; other < KEYS; other++)
			earliest = Min(earliest, due[other]);
		mistakes += timetable_next(&timetable) != earliest;
		if (due[key] == DT_NOEND && random() % 4 < (step < 2000 ? 3 : 1))
		{
			due[key] = random() % times;
			timetable_add(&timetable, (Appointment){due[key], key});
		}
		else if (earliest != DT_NOEND)
		{
			Appointment taken = timetable_take(&timetable);

			mistakes += taken.due != earliest || due[taken.key] != earliest;
			due[taken.key] = DT_NOEND;
		}
	}
	CHECK(mistakes == 0);
	timetable_clear(&timetable);
	CHECK(timetable_next(&timetable) == DT_NOEND);
}

int
main(void)
{
	TopMemoryContext = AllocSetContextCreate(NULL, "top", ALLOCSET_DEFAULT_SIZES);
	srandom(1);
	RUN(test_order(3));
	RUN(test_order(1000000));
	return check_report();
}
