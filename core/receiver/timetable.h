/*
 * timetable.h
 *		Keys in the order of their times.
 */
#ifndef ACEMQ_TIMETABLE_H
#define ACEMQ_TIMETABLE_H

#include "base/acemq.h"

#include "datatype/timestamp.h"

typedef struct Appointment
{
	TimestampTz due;
	uint64 key;
} Appointment;

/* One that is all zeros is empty. */
typedef struct Timetable
{
	Appointment *heap;
	int count;
	int capacity;
} Timetable;

extern void timetable_add(Timetable *timetable, Appointment appointment);
/* The earliest time; DT_NOEND if it is empty. */
extern TimestampTz timetable_next(const Timetable *timetable);
/* Remove the earliest entry, which must exist. */
extern Appointment timetable_take(Timetable *timetable);
extern void timetable_clear(Timetable *timetable);

#endif /* ACEMQ_TIMETABLE_H */
