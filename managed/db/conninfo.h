/*
 * conninfo.h
 *		Mistakes in the database's connection string.
 */
#ifndef ACEMQ_CONNINFO_H
#define ACEMQ_CONNINFO_H

/* What is wrong with a database name, connection string or URL, in words that are safe to log; or NULL. */
[[nodiscard]] extern const char *conninfo_problem(const char *dbname);

#endif /* ACEMQ_CONNINFO_H */
