/*
 * timetable.c
 *		Keys in the order of their times.
 *
 * This is a binary heap.  acemq-relay cannot link those of the server.
 */
#include "timetable.h"

#include "utils/memutils.h"

#define FIRST_CAPACITY 64

static void
grow(Timetable *timetable)
{
	timetable->capacity = Max(2 * timetable->capacity, FIRST_CAPACITY);
	if (timetable->heap == NULL)
		timetable->heap = MemoryContextAlloc(TopMemoryContext, timetable->capacity * sizeof(Appointment));
	else
		timetable->heap = repalloc(timetable->heap, timetable->capacity * sizeof(Appointment));
}

void
timetable_add(Timetable *timetable, Appointment appointment)
{
	int place = timetable->count++;

	if (place == timetable->capacity)
		grow(timetable);
	for (; place > 0 && timetable->heap[(place - 1) / 2].due > appointment.due; place = (place - 1) / 2)
		timetable->heap[place] = timetable->heap[(place - 1) / 2];
	timetable->heap[place] = appointment;
}

TimestampTz
timetable_next(const Timetable *timetable)
{
	return timetable->count > 0 ? timetable->heap[0].due : DT_NOEND;
}

Appointment
timetable_take(Timetable *timetable)
{
	Appointment *heap = timetable->heap;
	Appointment first = heap[0];
	Appointment last = heap[--timetable->count];
	int place = 0;

	for (int child = 1; child < timetable->count; child = 2 * place + 1)
	{
		if (child + 1 < timetable->count && heap[child + 1].due < heap[child].due)
			child++;
		if (heap[child].due >= last.due)
			break;
		heap[place] = heap[child];
		place = child;
	}
	heap[place] = last;
	if (timetable->count == 0)
		timetable_clear(timetable);
	return first;
}

void
timetable_clear(Timetable *timetable)
{
	if (timetable->heap != NULL)
		pfree(timetable->heap);
	*timetable = (Timetable){0};
}
