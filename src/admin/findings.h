/*
 * findings.h
 *		Problems that only a table records, for acemq.doctor() and acemq.metrics.
 */
#ifndef ACEMQ_FINDINGS_H
#define ACEMQ_FINDINGS_H

#include "base/acemq.h"

typedef struct Findings
{
	bool known; /* false: the table is locked, or the extension has not been updated yet */
	int64 count;
	const char *example;
} Findings;

extern Findings find_refused_declarations(void);
extern Findings find_unresolved_sagas(void);

#endif /* ACEMQ_FINDINGS_H */
