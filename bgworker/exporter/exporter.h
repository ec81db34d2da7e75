/*
 * exporter.h
 *		The process that sends spans to an OpenTelemetry collector.
 */
#ifndef ACEMQ_EXPORTER_H
#define ACEMQ_EXPORTER_H

#include "base/acemq.h"

#include "datatype/timestamp.h"

/* For the launcher: start the exporter if one is wanted and none runs.  Returns when to call again, or DT_NOEND. */
extern TimestampTz exporter_launch(TimestampTz now);

#endif /* ACEMQ_EXPORTER_H */
