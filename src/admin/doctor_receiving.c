/*
 * doctor_receiving.c
 *		acemq.doctor(): checks of topology, consumers and sagas.
 */
#include "doctor.h"

#include "findings.h"
#include "shared/consumer_stats.h"

/* Describe findings by their number and one example. */
static const char *
describe(Findings findings, const char *what)
{
	if (findings.count == 0)
		return psprintf("none %s", what);
	return psprintf("%lld %s%s %s", (long long) findings.count, what, findings.count > 1 ? ", such as" : ":",
	                findings.example);
}

static Findings
find_consumer_problems(void)
{
	Findings findings = {.known = true};
	int count;
	ConsumerStats *consumers = consumer_stats_copy(&count);

	for (int i = 0; i < count; i++)
		if (consumers[i].problem[0] != '\0' && findings.count++ == 0)
			findings.example = psprintf("\"%s\" is %s: %s", consumers[i].name, consumer_state_name(consumers[i].state),
			                            consumers[i].problem);
	return findings;
}

void
doctor_check_receiving(ReturnSetInfo *report)
{
	Findings topology = find_refused_declarations();
	Findings consumers = find_consumer_problems();
	Findings sagas = find_unresolved_sagas();

	if (topology.known)
		doctor_report(report, "topology", topology.count == 0, describe(topology, "refused"),
		              "See acemq.topology.  Declare the object as the broker has it, or call acemq.undeclare().");
	doctor_report(
	    report, "consumers", consumers.count == 0, describe(consumers, "with a problem"),
	    "See column problem of acemq.consumers.  The messages stay in their queue until the cause is fixed; a "
	    "stream reader that stopped at a message needs acemq.consumer_resume().");
	if (sagas.known)
		doctor_report(report, "sagas", sagas.count == 0, describe(sagas, "unresolved"),
		              "A compensation failed: see acemq.sagas, fix the cause, and call acemq.saga_retry().");
}
